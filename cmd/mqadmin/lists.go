package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// A command checks the whole of a list before it changes a broker.

var legalName = regexp.MustCompile(`^[%|a-zA-Z0-9_-]+$`)

// validateName checks the name of a "topic" or a "group".
func validateName(noun, name string) error {
	limit := message.MaxTopicBytesV1
	if noun == "group" {
		limit -= len(message.RetryPrefix)
	} else if isDerived(name) {
		limit = message.MaxTopicBytesV2
	}
	switch {
	case !legalName.MatchString(name):
		return fmt.Errorf("%s %s: the name has illegal characters: use letters, digits and any of %% | - _", noun, name)
	case len(name) > limit:
		return fmt.Errorf("%s %s: the name has %d characters: use %d at most", noun, name, len(name), limit)
	}
	return nil
}

// systemTopicsAt returns the system topics of the broker at addr, or none if this user may not list them. The list of a
// name server also has the names of other clusters, which are ordinary topics here.
func systemTopicsAt(ctx context.Context, t *tool, addr string) ([]string, error) {
	var list codec.TopicList
	err := t.ask(ctx, addr, codec.RequestGetSystemTopicListFromBroker, nil, nil, &list)
	if isDenied(err) {
		return nil, nil
	}
	return list.TopicList, err
}

// isSystemTopic reports whether a topic is in the list system, or has the prefix that brokers reserve.
func isSystemTopic(system []string, topic string) bool {
	return slices.Contains(system, topic) || strings.HasPrefix(topic, "rmq_sys_")
}

// listed has the entries of a file so far. A second entry of the same name would undo the first.
type listed map[string]bool

func (l listed) once(noun, name string) error {
	key := noun + " " + name
	if l[key] {
		return fmt.Errorf("%s is listed twice: keep one", key)
	}
	l[key] = true
	return nil
}

// add checks the name of the next topic or group.
func (l listed) add(noun, name string) error {
	return errors.Join(validateName(noun, name), l.once(noun, name))
}

// addUser checks the next user and its policies as a broker does.
func (l listed) addUser(u codec.UserInfo, policies codec.ACLInfo) error {
	table, err := new(acl.Table).CreateUser(u)
	if err == nil && len(policies.Policies) > 0 {
		_, err = table.PutACL(policies)
	}
	if err != nil {
		return fmt.Errorf("user %s: %w", u.Username, err)
	}
	return l.once("user", u.Username)
}

// readTopicNames reads a file with one topic a line, and returns each once. A word that begins with # begins a comment.
func readTopicNames(file string) (topics []string, err error) {
	text, err := config.ReadText(file, config.HashComments)
	if err != nil {
		return nil, usage("%v", err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		words := strings.Fields(line)
		if at := slices.IndexFunc(words, func(word string) bool { return word[0] == '#' }); at >= 0 {
			words = words[:at]
		}
		if len(words) == 0 {
			continue
		}
		if len(words) > 1 {
			return nil, usage("%s:%d has %d words: write one topic a line, and # before a comment", file, i+1, len(words))
		}
		if err := validateName("topic", words[0]); err != nil {
			return nil, usage("%s:%d: %v", file, i+1, err)
		}
		topics = append(topics, words[0])
	}
	if len(topics) == 0 {
		return nil, usage("%s: the list is empty", file)
	}
	slices.Sort(topics)
	return slices.Compact(topics), nil
}

// read returns the entries of a file, and their names. table is the name of the list in a file of exportMetadata.
func (s settings[T]) read(t *tool, file, table string) (names []string, entries []entry, err error) {
	text, err := config.ReadText(file, config.NoComments)
	if err != nil {
		return nil, nil, usage("%v", err)
	}
	// The first pass finds fields of the wrong type.
	if _, _, err := parseList[*T](text, table); err != nil {
		return nil, nil, usage("%s: %v", file, err)
	}
	entries, exported, err := parseList[entry](text, table)
	if err != nil {
		return nil, nil, usage("%s: %v", file, err)
	}
	if key := repeatedKey(json.NewDecoder(bytes.NewReader(text))); key != "" {
		return nil, nil, usage("%s has %q twice in one object: keep one", file, key)
	}

	// The export of another version may have more fields.
	ignored := map[string]bool{}
	unknown := func(name string, known []string) error {
		if !exported || config.Nearest(name, known) != "" {
			return unknownField(name, known)
		}
		ignored[name] = true
		return nil
	}
	seen := listed{}
	names = make([]string, len(entries))
	for i, e := range entries {
		maps.DeleteFunc(e, func(_ string, value json.RawMessage) bool {
			return len(value) == 0 || string(value) == "null"
		})
		if json.Unmarshal(e[s.noun+"Name"], &names[i]) != nil || names[i] == "" {
			return nil, nil, usage("%s: %s %d has no %sName", file, s.noun, i+1, s.noun)
		}
		if err := seen.add(s.noun, names[i]); err != nil {
			return nil, nil, usage("%s: %v", file, err)
		}
		if err := e.checkFields(reflect.TypeFor[T](), unknown); err != nil {
			return nil, nil, usage("%s: %s %s: %v", file, s.noun, names[i], err)
		}
	}
	if len(ignored) > 0 {
		t.note("%s: unknown fields are ignored: %s", file, strings.Join(slices.Sorted(maps.Keys(ignored)), ", "))
	}
	return names, entries, nil
}

// parseList parses a JSON array, or the table of that name in an object. exported is set if a program wrote the object.
func parseList[T any](text []byte, table string) (list []T, exported bool, err error) {
	var whole json.RawMessage // without the comments around it
	if err := codec.DecodeBody(text, &whole); err != nil {
		return nil, false, err
	}
	if bytes.HasPrefix(whole, []byte("{")) {
		tables := entry{}
		byName := map[string]T{}
		err = codec.DecodeBody(text, &tables)
		if err == nil && tables[table] != nil {
			err = codec.DecodeBody(tables[table], &byName)
		}
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			list = append(list, byName[name])
		}
		exported = tables["exportTime"] != nil || tables["dataVersion"] != nil
	} else {
		err = codec.DecodeBody(text, &list)
	}
	if err == nil && len(list) == 0 {
		err = errors.New("the list is empty")
	}
	return list, exported, err
}

// repeatedKey returns a key that an object in the next value of in has twice, or "". It reads as far as the text is strict JSON.
func repeatedKey(in *json.Decoder) string {
	// Each open object has its keys here, and each open array nil.
	var open []map[string]bool
	isValue := false
	for {
		token, err := in.Token()
		if err != nil {
			return ""
		}
		key, isText := token.(string)
		last := len(open) - 1
		isKey := isText && !isValue && last >= 0 && open[last] != nil
		switch {
		case isKey && open[last][key]:
			return key
		case isKey:
			open[last][key] = true
		case token == json.Delim('{'):
			open = append(open, map[string]bool{})
		case token == json.Delim('['):
			open = append(open, nil)
		case token == json.Delim('}'), token == json.Delim(']'):
			open = open[:last]
		}
		isValue = isKey
	}
}

// checkFields calls unknown for each field of e, at any depth, that the struct type lacks.
func (e entry) checkFields(of reflect.Type, unknown func(name string, known []string) error) error {
	known := fieldNames(of, "json")
	for _, name := range slices.Sorted(maps.Keys(e)) {
		i := slices.Index(known, name)
		if i < 0 {
			if err := unknown(name, known); err != nil {
				return err
			}
			continue
		}

		// The types of the fields were checked before.
		inner := of.Field(i).Type
		parts := []entry{nil}
		var into any = &parts[0]
		if inner.Kind() == reflect.Slice {
			into = &parts
		}
		if inner.Kind() == reflect.Slice || inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		if inner.Kind() != reflect.Struct || codec.DecodeBody(e[name], into) != nil {
			continue
		}
		for _, part := range parts {
			if err := part.checkFields(inner, unknown); err != nil {
				return err
			}
		}
	}
	return nil
}

// fieldNames returns the names that a tag gives the fields of a struct type, in their order.
func fieldNames(of reflect.Type, tag string) []string {
	names := make([]string, of.NumField())
	for i := range names {
		names[i], _, _ = strings.Cut(of.Field(i).Tag.Get(tag), ",")
	}
	return names
}

func unknownField(name string, known []string) error {
	if near := config.Nearest(name, known); near != "" {
		return fmt.Errorf("the field %s is unknown: did you mean %s?", name, near)
	}
	return fmt.Errorf("the field %s is unknown: use %s", name, strings.Join(known, ", "))
}
