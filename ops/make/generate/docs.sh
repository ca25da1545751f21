#!/usr/bin/env bash
# make docs: builds the manual as a site in target/site, and checks its links. KVCTL names the
# program that assembles the lessons, instead of building one.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

book=$target/book
site=$target/site

# need_program NAME VERSION: prefers a package, because a build takes several minutes.
need_program() {
    local place=$target/site-programs/$1-$2
    PATH=$place/bin:$PATH
    [ ! -x "$place/bin/$1" ] || return 0
    say "installing $1"
    have micromamba &&
        micromamba create --quiet --yes --prefix "$place" --channel conda-forge "$1=$2" && return
    cargo install --quiet --locked --debug --root "$place" "$1@$2"
}

# Links to source files lead to GitHub in a workflow, and into this checkout everywhere else.
find_sources() {
    checkout=$(python3 -c 'import pathlib; print(pathlib.Path.cwd().as_uri())')
    sources=$checkout
    if [ -n "${GITHUB_REPOSITORY:-}" ]; then
        sources=${GITHUB_SERVER_URL:-https://github.com}/$GITHUB_REPOSITORY/blob/${GITHUB_SHA:-main}
        export MDBOOK_OUTPUT__HTML__GIT_REPOSITORY_URL=${sources%/blob/*}
    fi
}

build_site() {
    rm -rf "$book" "$site"
    mkdir -p "$book"
    cp ops/make/generate/book.{toml,css} "$book/"
    PYTHONUTF8=1 python3 ops/make/generate/book.py "$book/src" "$sources"
    MDBOOK_LOG=warn mdbook build "$book" --dest-dir "$site"
    # mdBook's navigation lists only its own pages, so the lessons replace one of them.
    cp "$target/lessons/kvraft-lessons.html" "$site/lessons.html"
}

# Links to source files are checked against this checkout, and links to other sites are skipped.
check_links() {
    lychee --offline --include-fragments --no-progress --remap "^$sources/ $checkout/" "$site" ||
        die "the manual has broken links
next: correct them in the Markdown files of the pages above"
}

need_build_tools
have python3 || apt_install python3
need_program mdbook 0.5.2
need_program lychee 0.23.0
TESTS=none bash ops/make/package/lessons.sh
find_sources
step "the site" build_site
step "its links" check_links
echo "links to source files lead to $sources"
echo "open file://$site/index.html"
