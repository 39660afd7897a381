//! Writes the scripts that complete commands in a shell.

use clap_complete::Shell;

/// How to install a script, for `completions --help`.
pub(crate) const INSTALLING: &str = "\
To install it, add a line to the startup file of the shell. PROGRAM is this program, which must be in PATH.
  bash        ~/.bashrc                   eval \"$(PROGRAM completions bash)\"
  zsh         ~/.zshrc, after compinit    source <(PROGRAM completions zsh)
  fish        ~/.config/fish/config.fish  PROGRAM completions fish | source
  elvish      ~/.config/elvish/rc.elv     eval (PROGRAM completions elvish | slurp)
  powershell  $PROFILE                    PROGRAM completions powershell | Out-String | Invoke-Expression";

/// The script that completes `command` for the program `name`.
pub(crate) fn script(shell: Shell, mut command: clap::Command, name: &str) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, name, &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    if shell != Shell::Bash {
        return script;
    }
    // clap_complete spells a hyphen of the name in one way where it sets `cmd`, and in another in the case labels.
    let label = |hyphen: &str| format!(" {}__subcmd__", name.replace('-', hyphen));
    script.replace(&label("__subcmd__"), &label("__"))
}
