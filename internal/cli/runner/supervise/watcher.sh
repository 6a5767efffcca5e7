# Ends what a process runs when that process was killed: the end of standard input tells.
# It needs no other program: every command here is part of the shell.
trap '' HUP INT QUIT TERM USR1 USR2 TSTP
old=$1 session=$2 counts=$3 # that process, its session, and which sessions are to be ended: it or "any"

# Each line has the processes to begin with, as PID:START. START is "ended" for one whose group
# has outlived it, and "" if it is not known.
work=
while read -r line; do work=$line; done

# Another namespace's table has the same numbers for other processes.
table=
{ read -r self rest </proc/self/stat && [ "$self" = $$ ] && table=own; } 2>/dev/null

# look PID sets parent, group, of (its session) and start, if the table has such a process.
look() {
  [ "$table" ] || return 1
  stat=
  { while read -r part; do stat=$stat$part; done <"/proc/$1/stat"; } 2>/dev/null
  [ "$stat" ] || return 1
  set -- ${stat##*) } # what stands before that is a name, with anything in it
  parent=$2 group=$3 of=$4 start=${20}
}

# The end of standard input comes before the process is gone. When it goes, the system continues groups
# that are stopped then, and hangs them up: their leaders would die before their children are found.
while look $$ && [ "$parent" = "$old" ]; do :; done

# take GROUP stops a process group that is to be killed, so that it starts nothing meanwhile.
groups=' '
take() {
  case $groups in *" $1 "*) return ;; esac
  groups="$groups$1 "
  kill -s STOP -- "-$1"
}

first=
for process in $work; do
  pid=${process%:*}
  if ! look "$pid"; then
    take "$pid"
  else # unless the number was given to another since
    case ${process#*:} in "$start" | '') first="$first $pid" ;; esac
  fi
done 2>/dev/null

# Killed before it could tell what it runs: that is what has started since this shell, leads a
# group and got the same new parent.
if [ -z "$work" ]; then
  look $$
  since=$start heir=$parent
  for dir in /proc/[0-9]*; do
    pid=${dir#/proc/}
    look "$pid" && [ "$parent:$of:$group" = "$heir:$session:$pid" ] && [ "$start" -ge "$since" ] && first="$first $pid"
  done
fi 2>/dev/null

found=' ' more=yes
while [ "$more" ]; do
  more='' level=$first
  while [ "$level" ]; do
    next=
    for pid in $level; do
      look "$pid" || continue
      case $counts in "$of" | any)
        case $found in *" $pid "*) ;; *) found="$found$pid " more=yes ;; esac
        take "$group"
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
