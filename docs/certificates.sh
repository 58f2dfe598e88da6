#!/usr/bin/env bash
# certificates.sh DIRECTORY HOST…
# Creates a certificate authority (CA) in DIRECTORY, unless one exists, and a certificate for each host:
#   ca.pem     the CA certificate, which nodes and clients trust
#   ca.key     the CA's private key; keep it in a safe place
#   HOST.pem   the private key and the certificate of HOST, valid for two years
# Each certificate is also valid for localhost, and for the IP address in DRAVE_HOST_IP if that is set.
set -euo pipefail
if [ $# -lt 2 ]; then
  sed -n '2,7s/^# //p' "$0" >&2
  exit 2
fi
mkdir -p "$1"
cd "$1"
shift
# Nodes in containers run as a different user and must read the mounted files, so restrict the directory instead.
chmod 700 .

new_key=(-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes)
if [ ! -f ca.key ]; then
  (umask 077 && touch ca.key)
  openssl req -x509 "${new_key[@]}" -keyout ca.key -out ca.pem -days 3650 -subj "/CN=Drave authority" \
    -addext keyUsage=critical,keyCertSign,cRLSign 2>/dev/null
fi
for host in "$@"; do
  openssl req "${new_key[@]}" -keyout "$host.key" -out "$host.csr" -subj "/CN=$host" 2>/dev/null
  cat >"$host.ext" <<END
subjectAltName=DNS:$host,DNS:localhost,IP:127.0.0.1${DRAVE_HOST_IP:+,IP:$DRAVE_HOST_IP}
extendedKeyUsage=serverAuth,clientAuth
END
  openssl x509 -req -in "$host.csr" -CA ca.pem -CAkey ca.key -CAcreateserial -days 730 -extfile "$host.ext" \
    -out "$host.crt" 2>/dev/null
  cat "$host.key" "$host.crt" >"$host.pem"
  rm "$host.key" "$host.csr" "$host.ext" "$host.crt"
  echo "created $PWD/$host.pem"
done
