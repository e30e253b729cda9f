package human

import "strings"

// maxCompared bounds the length of a suggestion, because comparing takes quadratic time.
const maxCompared = 200

// Closest returns the name that word is most likely a misspelling of, or "" if none is similar.
func Closest(word string, names []string) (closest string) {
	separators := strings.NewReplacer("-", "_", ".", "_")
	word = separators.Replace(strings.ToLower(word))
	limit := min(3, 1+len(word)/5)
	for _, name := range names {
		if max(len(name)-len(word), len(word)-len(name)) > limit || len(name) > maxCompared {
			continue
		}
		if d := editDistance(word, separators.Replace(strings.ToLower(name))); d <= limit {
			closest, limit = name, d-1
		}
	}
	return closest
}

// editDistance returns the Levenshtein distance in bytes.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			if a[i] != b[j] {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], min(diagonal, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
