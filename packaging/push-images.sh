#!/bin/bash
# push-images.sh DIR VERSION NAME   pushes the images of a release to a registry, as NAME:VERSION and NAME:latest, and with the suffix -static.
# DIR contains the release files for all architectures. Needs Docker with Buildx, and a login to the registry.
set -euo pipefail
folder=${1:?} version=${2:?} name=${3:?}

for kind in '' -static; do
  parts=()
  for archive in "$folder/drave-$version$kind-image-"*.tar.gz; do
    architecture=${archive##*-image-}
    part=$name:$version$kind-${architecture%.tar.gz}
    docker load --input "$archive"
    docker tag "drave:$version$kind" "$part"
    docker push "$part"
    parts+=("$part")
  done
  docker buildx imagetools create --tag "$name:$version$kind" --tag "$name:latest$kind" "${parts[@]}"
done
