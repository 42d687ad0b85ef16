# SPDX-License-Identifier: LGPL-2.1-or-later
# fish completion of synodctl(1). The program computes the candidates, and prints three lines for each: its kind, the
# word, and a description or "_". That is click's format for zsh, which needs no splitting.

function __synodctl_candidates
    set -l before (commandline -opc | string escape)
    set -l current (commandline -ct)
    # For --option=value, the program prints only the value.
    set -l option (string match -r -- '^--[^=]*=' "$current")

    env COMP_WORDS="$before $current" COMP_CWORD=(count $before) _SYNODCTL_COMPLETE=zsh_complete \
        synodctl 2>/dev/null | while read -l --line kind word description
        switch "$kind"
            case plain
                printf '%s\t%s\n' "$option$word" (string match -v -- _ "$description")
            case dir
                printf '%s\n' "$option"(__fish_complete_directories "$word")
            case file
                printf '%s\n' "$option"(__fish_complete_path "$word")
        end
    end
end

complete --command synodctl --no-files --keep-order --arguments '(__synodctl_candidates)'
