# Defines `try_batch SECONDS HOST:PORT...`, which prints RESULT HOST PORT for each target.
# Prints `no tool` and returns if bash or timeout is missing. Expects no variables.
if ! command -v bash >/dev/null 2>&1 || ! command -v timeout >/dev/null 2>&1; then echo 'no tool'; return 0; fi
try_batch() {
  limit=$1 unfinished=unknown
  shift
  results=$(timeout "$limit" bash -c 'for target; do
    {
      echo "[$target]"
      message=$(exec 2>&1 3<>"/dev/tcp/${target%:*}/${target##*:}")
      case $?:$message in
        0:*) result=open ;;
        *"timed out"*) result=timeout ;;
        *refused*) result=refused ;;
        *"No route to host"*|*unreachable*|*"not permitted"*) result=unreachable ;;
        *) result=unknown ;;
      esac
      echo "<$target $result>"
    } &
  done
  wait' bash "$@")
  [ $? -ne 124 ] || unfinished=timeout
  for target; do
    case $results in
      *"<$target "*) result=${results#*"<$target "} ;;
      *"[$target]"*) result=$unfinished ;;
      *) result=unknown ;;
    esac
    echo "${result%%>*} ${target%:*} ${target##*:}"
  done
}
