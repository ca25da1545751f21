#!/usr/bin/env bash
# Part of make lint: ruff, mypy, ShellCheck, ESLint, tsc and Go's tools, on all files that
# exempt.txt does not list. That list holds the files of the release 808c060, and never grows.
# The fixtures in tests/released are skipped too, because they must stay as they are.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

have shellcheck || apt_install shellcheck
pip_install "$target/lint/python" ops/make/lint/requirements.txt
npm_install "$target/lint/node" ops/make/lint
PATH="$target/lint/python/bin:$target/lint/node/node_modules/.bin:$PATH"

python=() typed=() shell=() javascript=()
while IFS= read -r file; do
    first_line=
    [[ ${file##*/} = *.* ]] || read -r first_line <"$file" || true
    case $file:$first_line in
    *.py: | *:#!*python*)
        python+=("$file")
        [[ $file = tests/* ]] || typed+=("$file")
        ;;
    *.sh: | *:#!*sh) shell+=("$file") ;;
    *.js: | *.[cm]js:) javascript+=("$file") ;;
    esac
done < <(
    find . \( -name .git -o -name target -o -name node_modules -o -name corpus \
        -o -path ./tests/released -o -samefile "$target" \) -prune -o -type f -printf '%P\n' |
        grep -vxFf ops/make/lint/exempt.txt
)

ruff check --no-cache --config ops/make/lint/ruff.toml "${python[@]}"
ruff format --no-cache --config ops/make/lint/ruff.toml --check "${python[@]}"
mypy --strict --scripts-are-modules --cache-dir "$target/lint/mypy" "${typed[@]}"
python3 dashboards/source/generate.py --check
shellcheck --external-sources "${shell[@]}"
NODE_PATH=$target/lint/node/node_modules \
    eslint --config ops/make/lint/eslint.config.cjs --max-warnings 0 "${javascript[@]}"

# tsc checks only the files that ask for it, because they import exempt ones.
for file in "${javascript[@]}"; do
    [[ $file = src/* ]] || continue
    grep -qx '// @ts-check' "$file" || die "$file must begin with // @ts-check"
done
tsc --project ops/make/lint/tsconfig.json

need_go_modules
unformatted=$("$(go -C tests/go env GOROOT)/bin/gofmt" -l tests/go src/lab/trial/suite/go)
[ -z "$unformatted" ] || die "run gofmt -w on: $unformatted"
# Kubernetes takes minutes to compile, so the targets that need it vet their own packages.
go vet -C tests/go ./client ./porcupine ./recipes ./suite/{reports,specs,store}
