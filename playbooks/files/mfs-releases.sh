# Prints a host's installed, available and held MooseFS packages, and whether each daemon runs the
# installed binary: after an upgrade, the old one runs until a restart. Requires apt-lists.sh.
#
# usage: mfs-releases.sh apt-get|yum|dnf SOURCES|- refresh|- [LIST]
#   SOURCES: the only sources list that apt may use
#   refresh: refresh the package lists first
#   LIST: the planned content of mfsctl's sources list, to query without changing the current file
export LC_ALL=C
tool=$1 sources=$2 refresh=$3

case $tool in
apt-get)
    if [ -n "${4-}" ]; then
        there=
        eval "$(apt-config shell there Dir::Etc::sourceparts/d)"
        parts=$(mktemp -d) || exit 1
        trap 'rm -rf -- "$parts"' EXIT
        cp -- "$there"/*.list "$there"/*.sources "$parts" 2>/dev/null
        printf '%s\n' "$4" >"$parts/mfsctl-moosefs.list"
        # The host's daily `apt-get update` deletes the lists of a source that is not configured
        # yet.
        known=$(sources=$parts/mfsctl-moosefs.list && parts='' && apt apt-cache madison moosefs-client 2>/dev/null)
        [ -n "$known" ] || refresh=refresh
    fi
    if [ "$refresh" = refresh ]; then
        # shellcheck disable=SC2119 # no options
        said=$(fresh_lists 2>&1)
        printf '%s\n' "$said" | sed -n 's/^\(Err:\|[EW]: \)/trouble|\1/p' | head -n 3
    fi
    # Report a half-installed package with its previous version, because it still needs the upgrade.
    dpkg-query -W -f '${Package}|${Version}|${Config-Version}|${Status}\n' 'moosefs-*' 2>/dev/null | awk -F '[| ]' '
        $6 ~ /^(config-files|not-installed)$/ { next }
        { version = $6 ~ /^(installed|triggers-)/ ? $2 : $3 }
        version != "" { print "package|" $1 "|" version "|" ($4 == "hold" ? "held" : "") }'
    names=$(dpkg-query -W -f '${Package}|${Status}\n' 'moosefs-*' 2>/dev/null | sed -n '/ \(config-files\|not-installed\)$/!s/|.*//p')
    # shellcheck disable=SC2086 # words
    [ -z "$names" ] || apt apt-cache madison $names moosefs-gui 2>/dev/null | awk -F '|' '{ gsub(/ /, ""); print "offer|" $1 "|" $2 }'
    ;;
*)
    [ "$refresh" != refresh ] || "$tool" -q clean expire-cache >/dev/null 2>&1 </dev/null
    names=$(rpm -qa --qf '%{NAME}\n' 'moosefs-*')
    # The names and patterns that the host excludes from updates.
    excluded=$(sed -n 's/,/ /g; s/^exclude\(pkgs\)\{0,1\}[[:blank:]]*=//p' /etc/yum.conf /etc/dnf/dnf.conf 2>/dev/null)
    # yum 3 and dnf 5 spell these options differently.
    all=--setopt=disable_excludes=main available=--available
    [ "$tool" != yum ] || all=--disableexcludes=main available=available
    unlocked='' unexcluded=''
    set -f
    for name in $names; do
        held=
        grep -qsE "^[^#!]*(^|:)$name-[0-9]" /etc/dnf/plugins/versionlock.list /etc/yum/pluginconf.d/versionlock.list && held=held
        # The versionlock plugin hides all versions except the locked one.
        [ -z "$held" ] || unlocked=--disableplugin=versionlock
        # dnf 5 keeps its locks in another file, and does not hide other versions.
        ! grep -qsE "^name *= *[\"']${name}[\"']" /etc/dnf/versionlock.toml || held=held
        for pattern in $excluded; do
            # shellcheck disable=SC2254 # a pattern
            case $name in $pattern) held=held unexcluded=$all ;; esac
        done
        rpm -q --qf "package|%{NAME}|%{VERSION}-%{RELEASE}|$held\n" "$name"
    done
    set +f
    cached=
    offered() {
        # shellcheck disable=SC2086 # words
        "$tool" -q $unlocked $unexcluded $cached list --showduplicates $available $names moosefs-gui </dev/null
    }
    # The tool `none` skips the query for available versions.
    if [ -n "$names" ] && [ "$tool" != none ]; then
        # yum lists nothing if one repository is unreadable, so fall back to its cache.
        if ! said=$(offered 2>&1); then
            why=$(printf '%s\n' "$said" | sed -e '/^[[:blank:]]*$/d' -e 's|://[^/@]*@|://|g' | tail -n 1)
            case $why in
            *'o matching '[Pp]ackages*) said= ;;
            *)
                # CentOS 7's mirror lists no longer exist; its packages are served from archives.
                [ "$why" = "${why#*valid baseurl}" ] ||
                    why="$why; set repositories.base_url in the inventory, then \`mfsctl provision --only repositories\`"
                echo "trouble|$why"
                cached=-C
                said=$(offered 2>/dev/null)
                ;;
            esac
        fi
        # Parse by words, because rows wrap at 80 columns.
        printf '%s\n' "$said" | tr -s ' ' '\n' |
            awk 'name ~ /^moosefs-/ && /^[0-9].*-/ && sub(/\.[^.]*$/, "", name) { sub(/^[0-9]+:/, ""); print "offer|" name "|" $0 } { name = $0 }'
    fi
    ;;
esac

for process in /proc/[0-9]*; do
    read -r name <"$process/comm" || continue
    case $name in
    mfsmaster | mfsmetalogger | mfschunkserver | mfsmount) ;;
    *) continue ;;
    esac
    # A warm standby is not a running master, and restarts by itself when its binary changes.
    ! grep -qs '/mfs-warm\.service' "$process/cgroup" || continue
    program=$(readlink "$process/exe") || continue
    running=$(stat -L -c %d:%i "$process/exe") installed=$(stat -L -c %d:%i "${program% (deleted)}")
    if [ "$running" = "$installed" ]; then current=current; else current=old; fi
    # The command line is "mfsmount /mnt/mfs -o ...", later "mfsmount (mounted on: /mnt/mfs)". Print
    # only its paths, because it may contain a password.
    paths=
    [ "$name" != mfsmount ] || paths=$(tr '\0 )|' '\n' <"$process/cmdline" | grep '^/' | tr '\n' ' ')
    echo "process|$name|${process#/proc/}|$current|$paths"
done 2>/dev/null
:
