#!/bin/sh
# Stands in for `go` on the PATH while the user's command compiles its tests. A Makefile may replace
# GOFLAGS, so only a wrapper can be sure to add kvctl's flags.
set -eu
here=${0%/bin/*}
PATH=$(printf %s "$PATH" | tr : '\n' | grep -vxF "$here/bin" | paste -sd :)

# `go run` and `go tool` may start a runner such as gotestsum, which finds the real `go` first.
case " $* " in
*" test "* | *" run "* | *" tool "*) ;;
*) exec go "$@" ;;
esac

of_tests=
flags="-vet=off '-exec=sh \"$here/keep.sh\"'"
case "${GOFLAGS-} $*" in
*-toolexec*) ;; # Go takes only one.
*)
    flags="$flags '-toolexec=sh \"$here/compile.sh\"'"
    # The flag marks the tested packages and the runners for compile.sh. It also keeps the result
    # apart in Go's cache.
    version=$(cat "$here/compile.sh" "$here"/*.go | cksum | cut -d ' ' -f 1)
    of_tests=-gcflags=-I=/kvraft-$version
    for package in $KVRAFT_GO_HOOKED; do flags="$flags -gcflags=$package=-I=/kvraft-$version"; done
    ;;
esac

# No test runs now, so Go would replace the user's profile with an empty one.
previous=
for word; do
    shift
    case $previous=$word in
    -coverprofile=* | --coverprofile=*) [ ! -e "$word" ] || word=$here/coverage ;;
    *=-coverprofile=* | *=--coverprofile=*) [ ! -e "${word#*=}" ] || word=-coverprofile=$here/coverage ;;
    esac
    set -- "$@" "$word"
    previous=$word
done

# The last -gcflags wins, and the tests may need the user's own.
GOFLAGS="$of_tests $(go env GOFLAGS) $flags" exec go "$@"
