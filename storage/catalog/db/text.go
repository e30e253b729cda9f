package db

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// PostgreSQL's texts have no NUL bytes, but names and help texts may. They are written
// as two other bytes each, in an encoding that keeps byte order.
var (
	encoder = strings.NewReplacer("\x00", "\x010", "\x01", "\x011")
	decoder = strings.NewReplacer("\x010", "\x00", "\x011", "\x01")
)

// EncodeText returns a text from outside as the tables have it.
func EncodeText(s string) string { return encoder.Replace(s) }

// DecodeText is the reverse of EncodeText.
func DecodeText(s string) string {
	if !strings.Contains(s, "\x01") { // The replacer would copy it.
		return s
	}
	return decoder.Replace(s)
}

// longestKey is how many bytes of a text a key has. An entry of an index of PostgreSQL has
// 2,704 bytes at most, with all its columns.
const longestKey = 2000

// EncodeKey returns a text from outside as the tables have it in a key, and whole if it is too
// long for that: then the key is its beginning and its SHA-256, behind bytes that EncodeText
// never makes.
func EncodeKey(s string) (key, long string) {
	text := EncodeText(s)
	if len(text) <= longestKey {
		return text, ""
	}
	sum := sha256.Sum256([]byte(text))
	return strings.ToValidUTF8(text[:100], "") + "\x012" + hex.EncodeToString(sum[:]), text
}

// DecodeKey is the reverse of EncodeKey.
func DecodeKey(key, long string) string {
	if long != "" {
		return DecodeText(long)
	}
	return DecodeText(key)
}
