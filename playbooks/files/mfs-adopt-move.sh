# Written by mfsctl. Moves the metadata of an adopted cluster into their own directory, once. It
# runs before each start of mfsmaster until the adoption is finished. Files are hard-linked before
# their old names are removed, so one of the two directories is always complete.
#
# Requires examine.sh.
#
# usage: move FROM TO MOUNT_POINT
set -eu
from=$1 to=$2 mount_point=$3
cfg=/etc/mfs/mfsmaster.cfg
fail() {
	echo "$*" >&2
	exit 1
}
grep -q " $mount_point " /proc/mounts || fail "$mount_point is not mounted"
! path_is -e "$cfg.adopted" || mv -f "$cfg.adopted" "$cfg"

# A file that cannot be examined would stay behind, and mfsmaster would start without its changes.
has_entries "$from" || path_is -d "$to" || fail "there are no metadata in $from or $to"
for file in "$from"/metadata* "$from"/changelog*; do
	case $file in *'*') continue ;; esac
	path_is -e "$file" || fail "$file cannot be read: repair the disk, or delete the file"
done

whole() { path_is -e "$1/metadata.mfs" || path_is -e "$1/metadata.mfs.back"; }
# Succeeds if TO already has hard links to the metadata in FROM, as after an interrupted run.
linked() {
	for name in metadata.mfs metadata.mfs.back; do
		# shellcheck disable=SC3013 # dash and bash have it
		! path_is -e "$from/$name" || { path_is -e "$to/$name" && [ "$from/$name" -ef "$to/$name" ]; } || return 1
	done
}

# The metadata in FROM take precedence over those in TO, because mfsmaster used them last.
if whole "$from" && ! linked; then
	! path_is -e "$to" || rmdir "$to" 2>/dev/null || mv "$to" "$to.before-mfsctl.$(date +%s)"
	rm -rf "$to.new"
	mkdir -m 0750 "$to.new"
	for file in "$from"/metadata* "$from"/changelog* "$from"/*.mfs; do
		if path_is -f "$file" && ! path_is -e "$to.new/${file##*/}"; then ln "$file" "$to.new/"; fi
	done
	chown mfs:mfs "$to.new"
	sync
	mv "$to.new" "$to"
	sync
fi
whole "$to" || fail "there are no metadata in $from or $to"
for file in "$to"/*; do
	# shellcheck disable=SC3013 # dash and bash have it
	if path_is -e "$from/${file##*/}" && [ "$from/${file##*/}" -ef "$file" ]; then rm -f "$from/${file##*/}"; fi
done
