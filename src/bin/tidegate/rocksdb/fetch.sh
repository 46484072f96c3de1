#!/bin/sh
# Fetches RocksDB as its project publishes it, so that nobody waits for its C++.
#
#   fetch.sh VERSION FOLDER    puts librocksdb.so into the folder
#
# The project publishes the library for Java, through Maven. The crate `rocksdb` calls its C interface, which it has as well.
set -eu

version=$1
folder=$2

fail() { echo "$*" >&2; exit 1; }

case "$(uname -sm)" in
    'Linux x86_64') built_for=linux64 ;;
    'Linux aarch64') built_for=linux-aarch64 ;;
    *) fail "none is published for $(uname -sm)" ;;
esac
command -v mvn >/dev/null || fail 'Maven is missing; install it, on Debian with `apt install maven`'

mkdir -p "$folder"
fetched=$(mktemp -d "$folder/fetched.XXXXXX")
trap 'rm -rf "$fetched"' EXIT
name=librocksdbjni-$built_for.so
# Maven also leaves a folder with its notes where it was started.
(cd "$fetched" && mvn -q -B -Dstyle.color=never dependency:unpack -DoutputDirectory="$PWD" -Dmdep.unpack.includes="$name" \
    -Dartifact="org.rocksdb:rocksdbjni:$version:jar:$built_for" >log 2>&1) \
    || fail "Maven could not fetch version $version: $(sed -n 's/.*\[ERROR\] //p' "$fetched/log" | head -n 1)"
[ -s "$fetched/$name" ] || fail "version $version is published without $name"
mv "$fetched/$name" "$folder/librocksdb.so"
