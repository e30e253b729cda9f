package remote

import (
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strings"

	"herringbone/storage/series"
)

// This file implements the content negotiation of remote write 2.0-rc.7.

// modes are the promises that a 2.0 sender can make about its series. Nothing here relies on them, so they are not enforced:
// that would only lose samples that can be stored exactly.
var modes = []string{"none", "stateless", "stateless-st"}

// acceptedTypes lists the content types of remote write, as the value of an Accept header.
func acceptedTypes() string {
	const two = mediaType + ";proto=" + protoTwo
	types := []string{two}
	for _, mode := range modes {
		types = append(types, two+";mode="+mode)
	}
	return strings.Join(append(types, mediaType+";proto="+protoOne, mediaType), ", ")
}

// unsupportedError is a 415 of remote write. It has at least one of the two causes.
type unsupportedError struct {
	contentType, coding string   // What is wrong with each header, or "".
	codings             []string // The supported ones.
}

// errTwoSentAsOne is the one wrong content type that only the body reveals.
var errTwoSentAsOne = &unsupportedError{contentType: "a 2.0 message was sent as 1.0: add ;proto=" + protoTwo + " to the content type"}

func (e *unsupportedError) Error() string {
	if e.contentType != "" && e.coding != "" {
		return e.contentType + "; " + e.coding
	}
	return e.contentType + e.coding
}

// HTTPStatus is used by status.Of.
func (e *unsupportedError) HTTPStatus() int { return http.StatusUnsupportedMediaType }

func (e *unsupportedError) Unwrap() error { return series.ErrInvalid }

// advertise sets a response header for each cause, and for nothing else, because senders choose their fallback by which are present.
func (e *unsupportedError) advertise(header http.Header) {
	if e.contentType != "" {
		header.Set("Accept", acceptedTypes())
	}
	if e.coding != "" {
		header.Set("Accept-Encoding", strings.Join(e.codings, ", "))
	}
}

// negotiateRemoteWrite returns the version of remote write that a request names, even with an error.
func negotiateRemoteWrite(header http.Header) (*protocol, error) {
	p, typeProblem := messageVersion(header.Get("Content-Type"))
	codingProblem := checkCoding(header.Values("Content-Encoding"), p.codings)
	if typeProblem == "" && codingProblem == "" {
		return p, nil
	}
	return p, &unsupportedError{contentType: typeProblem, coding: codingProblem, codings: p.codings}
}

// messageVersion reads the Content-Type. None at all, and the media type without a proto parameter, mean 1.0.
// Other parameters are ignored for 1.0, whose senders add some, such as charset.
func messageVersion(contentType string) (p *protocol, problem string) {
	if contentType == "" || contentType == mediaType {
		return remoteWriteOne, ""
	}
	media, params, err := mime.ParseMediaType(contentType)
	if err != nil || media != mediaType {
		return remoteWriteUnknown, fmt.Sprintf("unsupported content type %.100q, use %s", contentType, mediaType)
	}
	switch proto, ok := params["proto"]; {
	case !ok || proto == protoOne:
		return remoteWriteOne, ""
	case proto == protoTwo:
		return remoteWriteTwo, checkParametersOfTwo(params)
	default:
		return remoteWriteUnknown, fmt.Sprintf("unsupported message %.100q, use %s or %s", proto, protoOne, protoTwo)
	}
}

func checkParametersOfTwo(params map[string]string) (problem string) {
	if mode, ok := params["mode"]; ok && !slices.Contains(modes, mode) {
		return fmt.Sprintf("unsupported mode %.100q, use one of %s", mode, strings.Join(modes, ", "))
	}
	for name := range params {
		if name != "proto" && name != "mode" {
			return fmt.Sprintf("unsupported content type parameter %.100q: remote write 2.0 has only proto and mode", name)
		}
	}
	return ""
}

// checkCoding accepts one supported coding, or none, which means Snappy. A list is rejected: nothing may hide a second compression.
func checkCoding(values, supported []string) (problem string) {
	coding := strings.Join(values, ", ")
	if coding == "" || slices.Contains(supported, strings.ToLower(coding)) {
		return ""
	}
	return fmt.Sprintf("unsupported content encoding %.100q, use one of %s", coding, strings.Join(supported, ", "))
}
