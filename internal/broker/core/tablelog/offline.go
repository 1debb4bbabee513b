package tablelog

// WholeRecords returns the records of a whole table, for a log that is written without a broker. Only Host, Queue and
// PartBytes of o count.
func WholeRecords(o Options, text []byte) ([][]byte, error) {
	return Records(o, 0, [][]byte{text})
}

// Records is WholeRecords for a whole table and changes to it. The first record gets the queue offset first.
func Records(o Options, first int64, texts [][]byte) (records [][]byte, err error) {
	t := New(o)
	for i, text := range texts {
		as, _, err := t.records(text, i == 0)
		if err != nil {
			return nil, err
		}
		for _, a := range as {
			records = append(records, a.Record)
		}
		t.whole = first
	}
	return records, nil
}

// Joiner joins the records of one table into texts, for a log that is read without a broker.
type Joiner struct {
	text  []byte
	parts int
}

// Add takes the next record, and returns a text once it is complete. It drops a text whose first parts have expired.
func (j *Joiner) Add(rec []byte) (x Text, complete bool, err error) {
	h, part, err := decode(rec)
	if err != nil {
		return x, false, err
	}
	if h.Part == 0 {
		*j = Joiner{}
	}
	j.text = append(j.text, part...)
	j.parts++
	return Text{Bytes: j.text, Whole: !h.Change}, h.ends() && j.parts == h.Part+1, nil
}
