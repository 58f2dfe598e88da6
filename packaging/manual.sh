#!/bin/bash
# manual.sh DIR   copies the README, the changelog, the security policy, the manual and the licence notices to DIR, for users
# without a source checkout.
set -euo pipefail
cd "$(dirname "$0")/.."
grep -v CONTRIBUTING.md README.md >"${1:?}/README.md"
cp -r LICENSE CHANGELOG.md docs "$1"
install -D --mode=644 .github/SECURITY.md "$1/.github/SECURITY.md"
packaging/notices.py >"$1/THIRD-PARTY-NOTICES"
chmod -R a+rX "$1"
