#!/bin/bash
# Writes target/drave_VERSION_ARCHITECTURE.deb, a package for Debian and its derivatives. Prints its path. Needs dpkg-deb.
set -euo pipefail
umask 022
cd "$(dirname "$0")/.."
binary=$(packaging/binary.sh)
version=${DRAVE_VERSION:-$("$binary" --version | cut -d' ' -f2)} architecture=$(dpkg --print-architecture)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"
install -D --mode=755 "$binary" "$work/usr/bin/drave"
install -D --mode=644 packaging/debian/drave.service "$work/lib/systemd/system/drave.service"
install -D --mode=644 packaging/debian/server.properties "$work/etc/drave/server.properties"
install -D --mode=644 LICENSE "$work/usr/share/doc/drave/copyright"
packaging/manual.sh "$work/usr/share/doc/drave"
packaging/share.sh "$binary" "$work/usr/share"
mkdir -p "$work/DEBIAN"
install --mode=755 packaging/debian/{preinst,postinst,prerm,postrm} "$work/DEBIAN"
echo /etc/drave/server.properties >"$work/DEBIAN/conffiles"
cat >"$work/DEBIAN/control" <<CONTROL
Package: drave
Version: $version
Architecture: $architecture
Maintainer: ${DRAVE_MAINTAINER:-Drave <drave@localhost>}
Section: net
Priority: optional
Depends: adduser, libc6 (>= 2.34), libgcc-s1
Recommends: ca-certificates
Installed-Size: $(du -sk "$work" | cut -f1)
Description: Kafka-compatible message broker
 A single binary that works with Apache Kafka clients, tools and file formats.
CONTROL
mkdir -p target
package=target/drave_${version}_$architecture.deb
dpkg-deb --root-owner-group --build "$work" "$package" >&2
realpath "$package"
