#!/bin/bash
# root.sh BINARY DIR            makes DIR the root of the small image: the server, its libraries, the files for name resolution, and licence notices
# root.sh BINARY DIR with-shell  the same with a shell, Kafka's tools, and the paths of Kafka's images
# The second form needs bash-static and busybox-static.
set -euo pipefail
binary=${1:?} root=${2:?} kind=${3:-}
here=$(dirname "$0")
# The Debian packages whose files are in the image.
packages=()

copy() { mkdir -p "$root$(dirname "$1")" && cp -L "$1" "$root$1"; }

copy_library() {
  case ${1##*/} in
    ld-linux* | libc.so* | libm.so* | libdl.so* | libpthread.so* | librt.so* | libnss_* | libresolv.so*) packages+=(libc6) ;;
    libgcc_s.so*) packages+=(libgcc-s1) ;;
    *) echo "root.sh: name the package of $1 in copy_library, for its licence notice" >&2 && exit 1 ;;
  esac
  copy "$1"
}

server() {
  local libraries library
  mkdir -p "$root"/{etc,tmp,var/lib/drave}
  chmod 1777 "$root/tmp"
  cp "$binary" "$root/drave"
  libraries=$(ldd "$binary" | awk '/=> \//{print $3} /^[[:space:]]*\/.*ld-/{print $1}')
  for library in $libraries; do copy_library "$library"; done
  for library in /lib/*-linux-gnu/libnss_files.so.2 /lib/*-linux-gnu/libnss_dns.so.2 /lib/*-linux-gnu/libresolv.so.2; do
    [ ! -e "$library" ] || copy_library "$library"
  done
  # CA certificates, for fetching an identity provider's signing keys.
  if [ -e /etc/ssl/certs/ca-certificates.crt ]; then
    copy /etc/ssl/certs/ca-certificates.crt
    packages+=(ca-certificates)
  fi
  echo "hosts: files dns" >"$root/etc/nsswitch.conf"
  printf '%s\n' root:x:0:0::/root:/bin/sh appuser:x:1000:1000::/home/appuser:/bin/sh >"$root/etc/passwd"
  printf '%s\n' root:x:0: appuser:x:1000: >"$root/etc/group"
}

shell() {
  local tool
  if [ ! -e /bin/bash-static ] || [ ! -e /bin/busybox ]; then
    echo "root.sh: the image needs a static shell: run apt-get install bash-static busybox-static" >&2 && exit 1
  fi
  mkdir -p "$root"/{bin,sbin,usr/bin,usr/sbin,root,home/appuser}
  # bash-static contains libtinfo.
  packages+=(bash-static libtinfo6 busybox-static)
  cp /bin/bash-static "$root/bin/bash"
  cp /bin/busybox "$root/bin/busybox"
  ln -s bash "$root/bin/sh"
  ln -s /bin/bash "$root/usr/bin/bash"
  for tool in $("$root/bin/busybox" --list); do
    [ -e "$root/bin/$tool" ] || ln -s busybox "$root/bin/$tool"
  done
  ln -s /bin/env "$root/usr/bin/env"
  rm -f "$root/bin/nc"
  install "$here/nc" "$root/bin/nc"
}

kafka() {
  local folder
  mkdir -p "$root"/opt/kafka/{bin,config} "$root"/opt/bitnami/{kafka/config/certs,scripts/kafka} "$root"/bitnami/kafka/data \
    "$root"/etc/{kafka,confluent} "$root"/etc/kafka/secrets "$root"/mnt/shared/config "$root"/var/lib/kafka/data \
    "$root"/tmp/{kraft-combined-logs,kafka-logs} "$root"/var/lib/zookeeper
  ln -s /opt/kafka/bin "$root/opt/bitnami/kafka/bin"
  "$binary" links "$root/opt/kafka/bin" --to /drave
  "$binary" links "$root/usr/bin" --to /drave
  ln -s /drave "$root/usr/bin/drave"
  for folder in kafka confluent; do
    cp -r "$here/docker" "$root/etc/$folder/docker"
    chmod 755 "$root/etc/$folder/docker"/*
  done
  printf '#!/bin/bash\nexec "$@"\n' >"$root/opt/bitnami/scripts/kafka/entrypoint.sh"
  printf '#!/bin/bash\nexec /etc/kafka/docker/run\n' >"$root/opt/bitnami/scripts/kafka/run.sh"
  chmod 755 "$root"/opt/bitnami/scripts/kafka/*.sh
}

server
if [ "$kind" = with-shell ]; then
  shell
  kafka
  # The server and test libraries write into these directories, as any user: the images that this one replaces run as different users.
  chmod -R a+rwX "$root"/{home/appuser,opt,bitnami,etc/kafka,etc/confluent,var/lib,tmp/kraft-combined-logs,tmp/kafka-logs}
fi
install -D --mode=644 "$here/../../LICENSE" "$root/usr/share/doc/drave/LICENSE"
"$here/../notices.py" "${packages[@]}" >"$root/usr/share/doc/drave/THIRD-PARTY-NOTICES"
