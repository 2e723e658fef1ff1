[ "$1" = yum ] && available=available || available=--available
offered=$(LC_ALL=C "$1" -q list "$available" "$2" 2>/dev/null </dev/null | tr -s ' ' '\n' | grep -A 1 "^$2\." |
  sed -n 's/^[0-9]*://; s/^\([0-9][0-9.]*\)[-_].*/\1/p' | sort -V | tail -n 1)
refusal="$2 $offered $3"
shift 3
while [ -n "$offered" ] && [ $# -gt 0 ]; do
  if printf '%s\n' "$1" "$offered" "$2" | sort -V -C; then echo "$refusal" >&2; exit 1; fi
  shift 2
done
