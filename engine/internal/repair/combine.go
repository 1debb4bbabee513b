package repair

import (
	"bytes"
	"slices"
)

// Bounds for the work of combine.
const (
	maxMergeBytes = 64 << 20
	maxMergeTries = 1024
)

// combine looks for a mix of the copies, which have one length, that passes sound. It tries the majority of each byte,
// and then every choice of a copy for each run of bytes in which they differ.
func combine(copies [][]byte, sound func([]byte) bool) bool {
	if len(copies) < 2 {
		return false
	}
	mix := bytes.Clone(copies[0])
	runs := differences(copies)
	if len(copies) > 2 {
		for _, run := range runs {
			for i := run[0]; i < run[1]; i++ {
				mix[i] = majority(copies, i)
			}
		}
		if sound(mix) {
			return true
		}
	}

	choice := make([]int, len(runs))
	for range min(maxMergeTries, 16*maxMergeBytes/len(mix)) {
		for k, run := range runs {
			copy(mix[run[0]:run[1]], copies[choice[k]][run[0]:])
		}
		if sound(mix) {
			return true
		}
		// Count up, with one digit for each run.
		k := slices.IndexFunc(choice, func(c int) bool { return c < len(copies)-1 })
		if k < 0 {
			break
		}
		choice[k]++
		clear(choice[:k])
	}
	return false
}

// differences returns the ranges in which the copies differ. A corrupt page has some right bytes by chance, so ranges
// that are close to each other count as one.
func differences(copies [][]byte) (runs [][2]int) {
	const near = 16
	for i, b := range copies[0] {
		if !slices.ContainsFunc(copies[1:], func(c []byte) bool { return c[i] != b }) {
			continue
		}
		if n := len(runs); n > 0 && i-runs[n-1][1] < near {
			runs[n-1][1] = i + 1
		} else {
			runs = append(runs, [2]int{i, i + 1})
		}
	}
	return runs
}

// majority returns the most frequent value of byte i.
func majority(copies [][]byte, i int) (best byte) {
	most := 0
	for _, c := range copies {
		n := 0
		for _, other := range copies {
			if other[i] == c[i] {
				n++
			}
		}
		if n > most {
			best, most = c[i], n
		}
	}
	return best
}
