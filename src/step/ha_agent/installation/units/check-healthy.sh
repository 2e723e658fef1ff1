read -r health <"$1" && [ "$health" = 0 ] && exit 0
why=$(cat "${1%health}why")
if { read -r code message <"${1%health}why.codes"; } 2>/dev/null && [ "$message" = "$why" ]; then
  [ -n "$2" ] && [ "$code" = "$2" ] && exit 0
else
  [ -n "$3" ] && [ "$why" = "$3" ] && exit 0
fi
echo "$why" >&2
exit 1
