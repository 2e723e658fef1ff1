# Appends numbered records to a file, and prints `FROM TO NUMBER 1|0` for each one.
# The arguments are the directory, the last record number used, and the duration in seconds.
dir=$1 n=$2 end=$(($(date +%s) + $3))
read -r from _ </proc/uptime
mkdir -p "$dir" || exit 1
[ "$n" -gt 0 ] || rm -f "$dir"/records*
while :; do
  n=$((n + 1)) said=0
  if echo "$n" | dd of="$dir/records" oflag=append conv=notrunc,fsync 2>/dev/null; then
    [ "$(tail -n 1 "$dir/records")" != "$n" ] || said=1
  fi
  read -r to _ </proc/uptime
  echo "$from $to $n $said"
  [ "$(date +%s)" -lt "$end" ] || break
  sleep 0.1
  read -r from _ </proc/uptime
done
