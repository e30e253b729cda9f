package storage

import (
	"container/list"
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// labelAnswers remembers what files answered to questions about labels, longer than
// their indexes stay in memory: people ask the same ones again and again, and a file
// never changes. Files that give the same answer share it.
type labelAnswers struct {
	mu     sync.Mutex // Guards what follows.
	limit  int64
	bytes  int64 // Of all answers and what finds them.
	known  map[labelQuestion]*list.Element
	recent list.List // Of *labelAnswer, the one that was asked for last first.
	lists  map[uint64]*sharedList
}

// labelQuestion is a question to a file.
type labelQuestion struct{ file, text string }

type labelAnswer struct {
	labelQuestion
	list *sharedList
}

// sharedList is an answer of some files.
type sharedList struct {
	hash    uint64
	strings []string
	bytes   int64
	files   int
}

// answerBytes is what an answer takes beside its list and the text of its question.
const answerBytes = 300

var answerSeed = maphash.MakeSeed()

func newLabelAnswers(limit int64) *labelAnswers {
	return &labelAnswers{limit: limit, known: map[labelQuestion]*list.Element{}, lists: map[uint64]*sharedList{}}
}

func (a *labelAnswers) resize(limit int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.limit = limit
	a.evictLocked()
}

func (a *labelAnswers) get(q labelQuestion) ([]string, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.known[q]
	if e == nil {
		return nil, false
	}
	a.recent.MoveToFront(e)
	return e.Value.(*labelAnswer).list.strings, true
}

// put remembers an answer and returns what is equal to it and kept: answer itself belongs
// to the index of a file.
func (a *labelAnswers) put(q labelQuestion, answer []string) []string {
	hash := hashStrings(answer)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.known[q] != nil { // Another was asked at the same time.
		return answer
	}
	l := a.lists[hash]
	switch {
	case l == nil:
		l = newSharedList(hash, answer)
		a.lists[hash] = l
		a.bytes += l.bytes
	case !slices.Equal(l.strings, answer):
		return answer
	}
	l.files++
	a.known[q] = a.recent.PushFront(&labelAnswer{q, l})
	a.bytes += q.bytes()
	a.evictLocked()
	return l.strings
}

func (a *labelAnswers) evictLocked() {
	for a.bytes > a.limit && a.recent.Len() > 0 {
		last := a.recent.Remove(a.recent.Back()).(*labelAnswer)
		delete(a.known, last.labelQuestion)
		a.bytes -= last.bytes()
		if last.list.files--; last.list.files == 0 {
			delete(a.lists, last.list.hash)
			a.bytes -= last.list.bytes
		}
	}
}

func (q labelQuestion) bytes() int64 { return answerBytes + int64(len(q.text)) }

// newSharedList copies the strings into one, so that they hold no index in memory.
func newSharedList(hash uint64, from []string) *sharedList {
	text, l := strings.Join(from, ""), &sharedList{hash: hash, strings: make([]string, len(from))}
	l.bytes = int64(len(text) + 16*len(from))
	for i, s := range from {
		l.strings[i], text = text[:len(s)], text[len(s):]
	}
	return l
}

func hashStrings(list []string) uint64 {
	var h maphash.Hash
	h.SetSeed(answerSeed)
	for _, s := range list {
		_, _ = h.WriteString(s) // It cannot fail.
		_ = h.WriteByte(0)
	}
	return h.Sum64()
}

func questionText(name string, matchers []*promlabels.Matcher) string {
	if len(matchers) == 0 {
		return name
	}
	var b strings.Builder
	b.WriteString(name)
	for _, m := range matchers {
		b.WriteByte(0)
		b.WriteString(m.String())
	}
	return b.String()
}

// LabelNames returns the sorted label names of the matching series of one file. Without
// matchers the answer is for all of the file's time. The slice is not to be changed.
func (f *FileCache) LabelNames(ctx context.Context, file *catalog.File, q series.Query) ([]string, error) {
	return f.askLabels(ctx, file, "", q, func(o *OpenFile, q *series.Query) []string {
		return o.index.LabelNames(q.Matchers, q.MinT, q.MaxT)
	})
}

// LabelValues returns the sorted values of a label, likewise.
func (f *FileCache) LabelValues(ctx context.Context, file *catalog.File, name string, q series.Query) ([]string, error) {
	return f.askLabels(ctx, file, name, q, func(o *OpenFile, q *series.Query) []string {
		return o.index.LabelValues(name, q.Matchers, q.MinT, q.MaxT)
	})
}

// askLabels opens the file only if it has not answered the question before. Answers for
// a part of the file's time are not remembered.
func (f *FileCache) askLabels(ctx context.Context, file *catalog.File, name string, q series.Query, ask func(*OpenFile, *series.Query) []string) ([]string, error) {
	if len(q.Matchers) == 0 { // That is as far as an index answers at once.
		q.MinT, q.MaxT = file.MinT, file.MaxT
	}
	whole := q.MinT <= file.MinT && q.MaxT >= file.MaxT
	key := labelQuestion{file.ID, questionText(name, q.Matchers)}
	if whole {
		if known, ok := f.answers.get(key); ok {
			return known, nil
		}
	}
	o, err := f.Acquire(ctx, file)
	if err != nil {
		return nil, err
	}
	defer f.Release(o)
	answer := ask(o, &q)
	if whole {
		answer = f.answers.put(key, answer)
	}
	return answer, nil
}
