#!/bin/sh
# Lints and vets the code that the default build leaves out. Only findings that are new since COMMIT count.
#
#	tagged.sh all|changed COMMIT SYSTEM/ARCH/TAGS...
#
# Of each build it takes the packages that have such files: all of them, or those where one has changed since COMMIT.
# make lint calls it, with the programs in GO and LINT.
set -eu
scope=$1
commit=$2
shift 2

git cat-file -e "$commit^{commit}" 2>/dev/null || {
	echo "make lint: this tree has no commit $commit to compare with: run 'git fetch --unshallow', or use a full clone"
	exit 1
}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# files prints the Go files of the build that the environment selects.
files() {
	each='{{printf "%s/%s\n" $.ImportPath .}}{{end}}'
	$GO list -e -find -f "{{range .GoFiles}}$each{{range .TestGoFiles}}$each{{range .XTestGoFiles}}$each" ./... >"$tmp/list"
	sed 's|^rmq/||' "$tmp/list"
}

files >"$tmp/seen"
case $scope in
all) git ls-files ;;
changed) git diff --name-only "$commit" ;;
esac >"$tmp/wanted"
git ls-files --others --exclude-standard >>"$tmp/wanted"

common=${GOFLAGS:-}
status=0
for build; do
	IFS=/ read -r GOOS GOARCH tags <<-END
		$build
	END
	# The flags are those of the suites race and cross, so that nothing is compiled twice.
	CGO_ENABLED=0
	case $build in
	*/race) CGO_ENABLED=1 GOFLAGS="$common -race" ;;
	linux/*) GOFLAGS="$common -tags=$tags" ;;
	*) GOFLAGS="$common -tags=$tags '-gcflags=all=-N -l -dwarf=false'" ;;
	esac
	export GOOS GOARCH GOFLAGS CGO_ENABLED

	# These linters would analyse every dependency again for another system, which takes minutes. The suite cross vets those.
	skip=
	[ "$GOOS" = linux ] || skip=--disable=govet,staticcheck,nilerr,noctx,unparam

	files >"$tmp/build"
	packages=$(grep -vxFf "$tmp/seen" "$tmp/build" | grep -xFf "$tmp/wanted" | sed 's|^|./|; s|/[^/]*$||' | sort -u)
	cat "$tmp/build" >>"$tmp/seen"

	echo "$build:" ${packages:-no new code}
	[ -z "$packages" ] || $LINT $skip --new-from-rev="$commit" $packages || status=1
done
exit $status
