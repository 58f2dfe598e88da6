#!/bin/bash
# release.sh VERSION [DIR]   writes the release files to DIR, by default target/release-VERSION: the archive, the Debian package, both images for `docker load`,
# the Python wheel, the Helm chart, their checksums, and the release notes. Builds for this machine's architecture. Needs Docker, Python, dpkg-deb, bash-static and busybox-static.
set -euo pipefail
umask 022
version=${1:?usage: release.sh VERSION [DIR]}
files=${2:+$(realpath -m "$2")}
cd "$(dirname "$0")/.."

fail() {
  echo "release.sh: $1" >&2
  exit 1
}

grep -q "^version = \"$version\"$" Cargo.toml || fail "the version in Cargo.toml is not $version"
grep -qx "appVersion: $version" packaging/helm/drave/Chart.yaml || fail "the appVersion in Chart.yaml is not $version"
for tool in /bin/bash-static /bin/busybox dpkg-deb docker strip python3; do
  command -v "$tool" >/dev/null || fail "$tool is missing: run apt-get install bash-static busybox-static dpkg docker.io binutils python3"
done
[ -z "$files" ] || [ -z "$(ls -A "$files" 2>/dev/null)" ] || fail "$files is not empty"
notes=$(awk -v version="$version" '/^## /{found = $2 == version; next} found' CHANGELOG.md)
[ -n "$notes" ] || fail "CHANGELOG.md has no section for $version"

architecture=$(uname -m)
DRAVE_BINARY=$(packaging/binary.sh)
export DRAVE_BINARY
if [ -z "$files" ]; then
  files=$PWD/target/release-$version
  rm -rf "$files"
fi
mkdir -p "$files"
archive=$(packaging/tarball.sh)
package=$(packaging/deb.sh)
cp "$archive" "$package" "$files"
packaging/python/build.py "$files" >/dev/null
# Reproducible, because the checksums of every architecture list the one published chart.
tar --owner=0 --group=0 --mode=go=rX --sort=name --mtime=2000-01-01T00:00Z --transform='s|^LICENSE|drave/&|' \
  -czf "$files/drave-$version-chart.tgz" LICENSE -C packaging/helm drave
packaging/images.sh "$DRAVE_BINARY" drave "$version" >&2
docker save "drave:$version" | gzip >"$files/drave-$version-image-$architecture.tar.gz"
docker save "drave:$version-static" | gzip >"$files/drave-$version-static-image-$architecture.tar.gz"
(cd "$files" && sha256sum ./* >"drave-$version-$architecture.sha256")
# The pages are in the archive and in the package.
sed -E 's|\[([^]]*)\]\(([a-z./-]+\.md)[^)]*\)|\1 (\2)|g' <<<"$notes" >"$files/notes.md"
echo "$files"
