package peer

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// JarVersion returns the version of a library below home, or "" if the library is missing. For "kafka_2.13" and the
// file kafka_2.13-4.4.0.jar it returns 4.4.0.
func JarVersion(home, library string) string {
	files, err := filepath.Glob(filepath.Join(home, library+"-[0-9]*.jar"))
	if err != nil || len(files) == 0 {
		return ""
	}
	rest := strings.TrimPrefix(filepath.Base(files[0]), library+"-")
	return strings.TrimSuffix(rest, ".jar")
}

// MissingJar returns a complaint if a library or java is missing, or "" if both are there.
func MissingJar(home, library string) string {
	if JarVersion(home, library) == "" {
		return "no " + library + " in " + home
	}
	if _, err := exec.LookPath("java"); err != nil {
		return "no java, which must be 17 or later"
	}
	return ""
}

// MissingFile returns a complaint if a file is not below home, or "" if it is.
func MissingFile(home, name string) string {
	path := filepath.Join(home, name)
	if _, err := os.Stat(path); err != nil {
		return "no " + path
	}
	return ""
}

// version matches a number with at least one dot, such as 2.11.4.
var version = regexp.MustCompile(`[0-9]+(\.[0-9]+)+`)

// ProgramVersion returns the version number that a program prints for --version, or "" if there is none.
func ProgramVersion(path string) string {
	out, err := exec.CommandContext(context.Background(), path, "--version").Output()
	if err != nil {
		return ""
	}
	return version.FindString(string(out))
}
