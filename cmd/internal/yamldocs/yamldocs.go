// Package yamldocs reads all documents of a YAML file, where yaml.Unmarshal ignores those after the first.
package yamldocs

import (
	"bytes"
	"errors"
	"io"

	"go.yaml.in/yaml/v3"
)

// All returns the documents in text that are not empty. A field that T lacks is an error.
func All[T any](text []byte) (docs []*T, err error) {
	in := yaml.NewDecoder(bytes.NewReader(text))
	in.KnownFields(true)
	for {
		var doc *T
		switch err := in.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return docs, nil
		case err != nil:
			return nil, err
		case doc != nil:
			docs = append(docs, doc)
		}
	}
}

// One is yaml.Unmarshal for a file that must not have a second document.
func One(text []byte, v any) error {
	docs, err := All[any](text)
	if err != nil {
		return err
	}
	if len(docs) > 1 {
		return errors.New("a second document follows a line ---: keep one")
	}
	return yaml.Unmarshal(text, v)
}
