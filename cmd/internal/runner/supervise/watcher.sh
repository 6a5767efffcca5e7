# Kills the supervised processes when the supervisor dies, which it detects as EOF on standard input.
# It uses only shell builtins.
trap '' HUP INT QUIT TERM USR1 USR2 TSTP
old=$1 session=$2 scope=$3 # the supervisor's PID and session, and the session to kill or "any"

# Each line lists the roots of the process tree as PID:START. START is "ended" if a group has outlived its leader, and
# empty if it is unknown.
roots=
while read -r line; do roots=$line; done

# Ignore a /proc of another namespace, where the same PIDs belong to other processes.
table=
{ read -r self rest </proc/self/stat && [ "$self" = $$ ] && table=own; } 2>/dev/null

# read_stat PID sets parent, group, sid and start. It fails if /proc has no such process.
read_stat() {
  [ "$table" ] || return 1
  stat=
  { while read -r part; do stat=$stat$part; done <"/proc/$1/stat"; } 2>/dev/null
  [ "$stat" ] || return 1
  set -- ${stat##*) } # skip the name, which may contain any character
  parent=$2 group=$3 sid=$4 start=${20}
}

# EOF arrives before the supervisor has fully exited. At that point, the kernel sends SIGHUP and SIGCONT to stopped
# groups, whose leaders would die before their children are found. So wait before stopping any group.
while read_stat $$ && [ "$parent" = "$old" ]; do :; done

# freeze GROUP stops a process group, so that it cannot fork, and adds it to the groups to kill.
groups=' '
freeze() {
  case $groups in *" $1 "*) return ;; esac
  groups="$groups$1 "
  kill -s STOP -- "-$1"
}

first=
for process in $roots; do
  pid=${process%:*}
  if ! read_stat "$pid"; then
    freeze "$pid"
  else # skip a PID that has been reused
    case ${process#*:} in "$start" | '') first="$first $pid" ;; esac
  fi
done 2>/dev/null

# If the supervisor died before it sent a line, the command is a group leader that started after this shell and was
# reparented to the same process.
if [ -z "$roots" ]; then
  read_stat $$
  since=$start reaper=$parent
  for dir in /proc/[0-9]*; do
    pid=${dir#/proc/}
    read_stat "$pid" && [ "$parent:$sid:$group" = "$reaper:$session:$pid" ] && [ "$start" -ge "$since" ] && first="$first $pid"
  done
fi 2>/dev/null

found=' ' more=yes
while [ "$more" ]; do
  more='' level=$first
  while [ "$level" ]; do
    next=
    for pid in $level; do
      read_stat "$pid" || continue
      case $scope in "$sid" | any)
        case $found in *" $pid "*) ;; *) found="$found$pid " more=yes ;; esac
        freeze "$group"
        ;;
      esac
      for list in /proc/"$pid"/task/*/children; do
        children=
        read -r children <"$list"
        next="$next $children"
      done
    done
    level=${next# }
  done
done 2>/dev/null

for group in $groups; do kill -s KILL -- "-$group"; done 2>/dev/null
