#!/bin/sh
# Installs steer from the archive of a release. All work is done in `main`, so a part of this file does nothing.
set -eu

VERSION=@VERSION@

usage() {
    cat <<END
Installs steer $VERSION, with its completions and man pages.

usage: sh install.sh [--from DIR|URL] [--prefix DIR]

  --from DIR|URL  the place of the archive and its checksum. Default: the directory of this script
  --prefix DIR    install DIR/bin/steer. Default: /usr/local for root, otherwise ~/.local
END
}

fail() {
    printf 'install.sh: %s\n' "$1" >&2
    exit 1
}

# Sets `from` and `prefix`.
read_options() {
    from=
    prefix=
    while [ $# -gt 0 ]; do
        case $1 in
        --from=*) from=${1#*=} ;;
        --prefix=*) prefix=${1#*=} ;;
        --from | --prefix)
            [ -n "${2:-}" ] || fail "$1 needs a value"
            if [ "$1" = --from ]; then from=$2; else prefix=$2; fi
            shift
            ;;
        -h | --help)
            usage
            exit
            ;;
        *) fail "there is no option $1: use --from or --prefix" ;;
        esac
        shift
    done
    if [ -z "$from" ]; then
        [ -f "$0" ] || fail "this script comes from a pipe: name the place of the archive with --from"
        from=$(dirname -- "$0")
    fi
    if [ -z "$prefix" ]; then
        if [ "$(id -u)" = 0 ]; then prefix=/usr/local; else prefix=${HOME:?set it, or use --prefix}/.local; fi
    fi
    # Shells do not expand the tilde of --prefix=~/dir.
    case $prefix in
    /*) ;;
    \~ | \~/*) prefix=$HOME${prefix#\~} ;;
    *) prefix=$PWD/$prefix ;;
    esac
    prefix=${prefix%/}
}

architecture() {
    [ "$(uname -s)" = Linux ] || fail "there are archives for Linux only: build steer with cargo"
    case $(uname -m) in
    x86_64) echo x86_64 ;;
    aarch64 | arm64) echo aarch64 ;;
    *) fail "there is no archive for $(uname -m), only for x86_64 and aarch64" ;;
    esac
}

# fetch NAME: copies a file of the release to the working directory.
fetch() {
    case $from in
    http://* | https://*)
        command -v curl >/dev/null || fail "a download needs curl: install it, or name a directory with --from"
        curl --fail --silent --show-error --location --proto-redir =https --output "$work/$1" "${from%/}/$1" ||
            fail "cannot download ${from%/}/$1"
        ;;
    *)
        [ -f "$from/$1" ] || fail "there is no $from/$1: name the place of that file with --from"
        cp -- "$from/$1" "$work/$1"
        ;;
    esac
}

# unpack NAME: verifies the archive, and unpacks it to the directory NAME in the working directory.
unpack() {
    fetch "$1.tar.gz"
    fetch "$1.tar.gz.sha256"
    expected=$(head -c 64 <"$work/$1.tar.gz.sha256")
    actual=$(sha256sum <"$work/$1.tar.gz" | head -c 64)
    [ -n "$actual" ] || fail "the checksum needs the program sha256sum"
    [ "$actual" = "$expected" ] || fail "$1.tar.gz does not match its checksum: fetch both files again"
    (cd "$work" && tar -xzof "$1.tar.gz")
}

main() {
    read_options "$@"
    name=steersman-$VERSION-$(architecture)-linux

    # The working directory is beside the program, so that a rename can replace a steer that is running.
    if ! mkdir -p "$prefix/bin" || ! work=$(mktemp -d "$prefix/bin/.steer.XXXXXX"); then
        fail "cannot write to $prefix/bin: run this as root, or choose another --prefix"
    fi
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    unpack "$name"
    "$work/$name/bin/steer" --version >/dev/null ||
        fail "steer does not run here. It needs glibc 2.28 or newer, which Alpine lacks. Nothing was installed"

    # The units of systemd name /usr/local/bin/steer.
    if [ "$prefix" = /usr/local ]; then cp -R "$work/$name/lib" "$prefix/"; fi
    mkdir -p "$prefix/share"
    cp -R "$work/$name/share/." "$prefix/share/"
    mv -f "$work/$name/bin/steer" "$prefix/bin/steer"
    # The plugin for `kubectl why`. Another program of that name stays.
    [ -e "$prefix/bin/kubectl-why" ] || ln -sf steer "$prefix/bin/kubectl-why"

    printf 'installed steer %s as %s\n' "$VERSION" "$prefix/bin/steer"
    found=$(command -v steer || true)
    if [ -z "$found" ]; then
        printf 'add %s to your PATH\n' "$prefix/bin"
    elif [ "$(readlink -f "$found")" != "$(readlink -f "$prefix/bin/steer")" ]; then
        printf 'your PATH finds %s first: remove it, or put %s before it\n' "$found" "$prefix/bin"
    fi
    echo 'next: steer check'
}

main "$@"
