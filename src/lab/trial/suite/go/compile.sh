#!/bin/sh
# Go's option -toolexec starts this script in place of each tool. It adds hooks to the packages that
# go.sh has marked. Go's own -overlay refuses the files of modules and of downloaded toolchains.
set -eu
case " $* " in
*" -I=/kvraft-"*) ;;
*) exec "$@" ;;
esac

here=${0%/*}
hook=first_failure.go
case " $* " in
*" -p testing "*)
    edit='s/^func (c \*common) Fail() {/& if c.name != "" { kvraftFail() };/
        s/^func (c \*common) runCleanup(.*{$/& KvraftUnwind(); kvraftWait();/
        s/^func (c \*common) log(s string.*{$/& kvraftLog(s);/'
    ;;
*" -p github.com/onsi/ginkgo/"*)
    edit='s/^func (f \*Failer) Fail(message string, .*{/& kvraftLog(message); kvraftFail();/
        s/^func (f \*Failer) Panic(.*, forwardedPanic .*{/& kvraftLog(forwardedPanic); kvraftFail();/'
    ;;
*"/etcd/clientv3 "* | *" -p go.etcd.io/etcd/client/v3 "*)
    hook=redirect.go
    edit='s/^func newClient(cfg \*Config) (\*Client, error) {/& cfg = kvraftRedirect(cfg);/
        s/^func (c \*Client) SetEndpoints(eps \.\.\.string) {/& eps = kvraftEndpoints(eps);/'
    ;;
*)
    hook=
    edit='s/^[[:space:]]*defer func() {$/& testing.KvraftUnwind();/
        s/^[[:space:]]*defer .*)$/&; defer testing.KvraftUnwind()/
        s/^[[:space:]]*return err$/testing.KvraftReturn(err); &/'
    ;;
esac

# A test file needs the package with the hook. A panic that it recovers from is no failure.
takes_edit() {
    [ -n "$hook" ] && return
    case $1 in *_test.go) grep -q '"testing"' "$1" && ! grep -q 'recover()' "$1" ;; *) false ;; esac
}

compile_with_hook() {
    place=$(mktemp -d "$here/hooked-XXXXXX")
    package=
    for word; do
        shift
        case $word in
        *.go)
            copy=$place/${word##*/}
            case $word in /*) path=$word ;; *) path=$PWD/$word ;; esac
            if takes_edit "$word" && sed "$edit" "$word" | grep -q '[kK]vraft[A-Z]'; then
                { echo "//line $path:1" && sed "$edit" "$word"; } >"$copy"
                package=$(sed -n 's/^package \([a-z0-9]*\).*/\1/p' "$word")
                word=$copy
            fi
            ;;
        esac
        set -- "$@" "$word"
    done
    if [ -n "$package" ] && [ -n "$hook" ]; then
        sed "s/^package hook/package $package/" "$here/$hook" >"$place/kvraft.go"
        set -- "$@" "$place/kvraft.go"
    fi
    "$@" >/dev/null 2>&1
}

# kvctl looks for each hook in the finished program, and warns of one that does not fit.
compile_with_hook "$@" || exec "$@"
