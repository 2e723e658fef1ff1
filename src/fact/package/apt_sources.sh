# Prints source|FILE|LINE for each apt source, without credentials. Expects no variables.
set --
for f in /etc/apt/sources.list /etc/apt/sources.list.d/*.list /etc/apt/sources.list.d/*.sources; do
  [ ! -f "$f" ] || [ "${f##*/}" = mfsctl-moosefs.list ] || set -- "$@" "$f"
done
awk '$1 ~ /^(deb|URIs:|Suites:|Components:|Enabled:)$/ { gsub("//[^/ ]*@", "//"); sub("[#|].*", ""); print "source|" FILENAME "|" $0 }' "$@" </dev/null
