# k9s in a terminal: it lists, describes, shows logs and opens a shell.
PATH=$PATH:$K9S_BIN:$TMUX_BIN
kubectl run talker --image=web:1 -- sh -c 'echo first words; trap exit TERM; sleep 3600 & wait' >/dev/null
ready pod/talker

mkdir k9s
printf 'k9s:\n  skipLatestRevCheck: true\n' >k9s/config.yaml
terminal() { tmux -S "$PWD/tmux" "$@"; }
K9S_CONFIG_DIR=$PWD/k9s terminal new-session -d -x 200 -y 120 'timeout 300 k9s --splashless'
screen() { terminal capture-pane -p; }
press() { terminal send-keys "$@"; }

soon 'talker.*1/1 +Running' screen
press d
soon 'Describe.*Name: +talker.*Image: +web:1' screen
press Escape
soon 'talker.*1/1 +Running' screen
press l
soon 'first words' screen
press Escape
soon 'talker.*1/1 +Running' screen
press s
soon 'K9s-Shell.*/ #' screen
press 'echo in $(hostname)' Enter
soon 'in talker' screen
press exit Enter
soon 'talker.*1/1 +Running' screen
press :nodes Enter
soon 'h1 +Ready.*h3 +Ready' screen
press :quit Enter
