#!/bin/sh
# Builds a web site in SITE/www with two signed repositories: MooseFS 3 for Debian 12 in the layout
# of repository.moosefs.com, and in /debian a distribution that has all other packages.
#
# usage: official_repository.sh POOL SITE
set -eu
pool=$1 site=$2
official=$site/www/moosefs-3/apt/debian/bookworm
distribution=$site/www/debian

GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill all; rm -rf "$GNUPGHOME"' EXIT

# publish DIRECTORY SIGNER KEY_FILE: indexes the directory's pool, and signs the index with a new key.
publish() {
  cd "$1"
  mkdir -p dists/bookworm/main/binary-amd64
  apt-ftparchive packages pool >dists/bookworm/main/binary-amd64/Packages
  apt-ftparchive -o APT::FTPArchive::Release::Codename=bookworm -o APT::FTPArchive::Release::Components=main \
    release dists/bookworm >"$site/Release"

  gpg --batch --quiet --passphrase '' --quick-generate-key "$2" rsa2048 sign never
  gpg --batch --quiet --local-user "$2" --clear-sign --output dists/bookworm/InRelease "$site/Release"
  gpg --armor --export "$2" >"$3"
}

mkdir -p "$official/pool" "$distribution/pool"
cp "$pool"/*.deb "$distribution/pool"
mv "$distribution"/pool/moosefs-*.deb "$official/pool"
publish "$official" moosefs@example.invalid "$site/www/moosefs.key"
publish "$distribution" debian@example.invalid "$site/distribution.asc"

openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=repository.moosefs.com \
  -addext subjectAltName=DNS:repository.moosefs.com -keyout "$site/tls.key" -out "$site/tls.crt"
