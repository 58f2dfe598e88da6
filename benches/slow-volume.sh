#!/bin/sh
# slow-volume.sh FOLDER BYTES_PER_SECOND IOPS   (as root; needs losetup, mkfs.ext4 and the blkio controller of cgroup v1)
# Mounts an ext4 volume of 8 GiB with these limits at the new directory FOLDER, and prints the name of its loop device. Removes the
# volume at the end of standard input, and so also after the caller has been killed.
set -eu
folder=$1 device=

limit() {
  number=$(cat "/sys/block/${device##*/}/dev")
  for kind in read write; do
    echo "$number $1" >"/sys/fs/cgroup/blkio/blkio.throttle.${kind}_bps_device"
    echo "$number $2" >"/sys/fs/cgroup/blkio/blkio.throttle.${kind}_iops_device"
  done
}

remove() {
  set +e
  if [ -n "$device" ]; then
    # The limits would apply to the next user of the device.
    limit 0 0
    # The dirty pages of deleted files need not be written.
    find "$folder" -mindepth 1 -delete
    umount --lazy "$folder"
    losetup --detach "$device"
  fi
  rm -f "$folder.image"
  rmdir "$folder"
}

trap '' HUP INT PIPE TERM
mkdir "$folder"
trap remove EXIT
truncate -s 8G "$folder.image"
mkfs.ext4 -qF -E lazy_itable_init=0,lazy_journal_init=0 "$folder.image" >&2
device=$(losetup --find --show --direct-io=on "$folder.image")
mount "$device" "$folder"
# Kafka rejects unknown directories.
rmdir "$folder/lost+found"
limit "$2" "$3"
echo "${device##*/}"
read -r _ || true
