// Package closest finds the name that a user probably meant when a name is misspelled.
package closest

const typedMax = 128 // bytes; a longer text is not a misspelled name, and comparing it takes time

// Match returns the name that differs least from typed. It returns an empty string if each name differs in more than a third
// of its letters.
func Match(typed string, names []string) string {
	if len(typed) > typedMax {
		return ""
	}
	best, least := "", 1+max(1, len(typed)/3)
	for _, name := range names {
		if d := distance(typed, name); d < least {
			best, least = name, d
		}
	}
	return best
}

// distance returns the number of letters that must be inserted, deleted, replaced or swapped with the next one to turn a
// into b (Damerau-Levenshtein distance, restricted form).
func distance(a, b string) int {
	var before, last []int
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		before, last, row = last, row, make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
	}
	return row[len(b)]
}
