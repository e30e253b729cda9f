package syntax

import "slices"

// DuckDB's own information_schema and SHOW TABLES know only the tables that were made for one statement. This file makes a
// statement read the tenant's lists instead, which package tables provides.

// Listings is the schema of those lists. It has the views of information_schema, show_tables and show_all_tables.
const Listings = "listings"

var showKeywords = []string{"show", "describe", "desc", "summarize"}

// redirectListings edits the text by its tokens, because the tree has no position for SHOW.
func (c *checker) redirectListings() error {
	w, found := c.words, 0
	if !c.readsInformation && c.showsTables == 0 {
		return nil
	}
	for i, t := range w.Tokens {
		if w.Name(i) == "information_schema" && w.Is(i+1, '.') {
			c.edits = append(c.edits, edit{at: t.Start, remove: t.End - t.Start, insert: QuoteName(Listings)})
		}
		table, last := w.showTables(i)
		if table == "" {
			continue
		}
		found++
		c.edits = append(c.edits, edit{at: t.Start, remove: w.Tokens[last].End - t.Start, insert: "FROM " + Listings + "." + table})
		c.st.Tables = append(c.st.Tables, Table{Schema: Listings, Name: table})
	}
	if found != c.showsTables {
		return ErrorAt(-1, "SHOW TABLES must be a whole statement or subquery: write SELECT * FROM (SHOW TABLES)")
	}
	return nil
}

// showTables returns the list that the tokens i to last ask for, or "". To DuckDB, SHOW and SHOW ALL mean SHOW ALL TABLES.
func (w words) showTables(i int) (table string, last int) {
	isKeyword := func(i int) bool { return slices.Contains(showKeywords, w.Name(i)) && w.Tokens[i].Kind == Word }
	startsQuery := i == 0 || w.Is(i-1, '(') || isKeyword(i-1)
	if !startsQuery || !isKeyword(i) {
		return "", 0
	}
	table, last = "show_all_tables", i
	switch {
	case w.Name(i+1) == "tables":
		table, last = "show_tables", i+1
	case w.Name(i+1) == "all" && w.Name(i+2) == "tables":
		last = i + 2
	case w.Name(i+1) == "all" && w.Tokens[i+1].Kind == Word:
		last = i + 1
	}
	if endsQuery := last+1 == len(w.Tokens) || w.Is(last+1, ')') || w.Is(last+1, ';'); !endsQuery {
		return "", 0
	}
	return table, last
}
