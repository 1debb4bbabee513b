package tablelog

// WholeRecords returns the records of a whole table, for a log that is written without a broker. Only Host, Queue and
// PartBytes of o count.
func WholeRecords(o Options, text []byte) ([][]byte, error) {
	as, _, err := New(o).records(text, true)
	records := make([][]byte, len(as))
	for i, a := range as {
		records[i] = a.Record
	}
	return records, err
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
