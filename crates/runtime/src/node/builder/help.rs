//! Keeps a node from starting if the arguments of the process ask for help, as in `shop --help`.
//!
//! This concerns only programs that do not parse their arguments. A program with its own help text exits before it
//! starts a node.

use std::env;
use std::ffi::OsString;
use std::sync::OnceLock;

use crate::{StartError, StartFault};

/// The name of the running program. It is set only if that program includes the commands for operators.
#[doc(hidden)]
pub static OPERATOR_PROGRAM: OnceLock<String> = OnceLock::new();

/// Fails with a help text if the arguments of the process ask for help. `has_config` is true if the program has given a
/// configuration to its builder.
pub(super) fn check_arguments(has_config: bool) -> Result<(), StartError> {
    let arguments: Vec<_> = env::args_os().skip(1).collect();
    if !asks_for_help(&arguments) {
        return Ok(());
    }

    let settings = if has_config {
        "Settings come from `catga.toml` and from environment variables"
    } else {
        "Settings come from the code of the program and from environment variables"
    };
    let commands = match OPERATOR_PROGRAM.get() {
        Some(name) => format!(
            "`{name} help` lists the commands for operators, and `{name} config show` the settings."
        ),
        // This program would ignore the argument `help` and start its node, so the text points to `catga` instead.
        None => {
            "The commands for operators are in the program `catga`: see `catga help`.".to_owned()
        }
    };
    let text = format!(
        "no node was started, since the arguments ask for help.\n{settings}, such as PORT.\n{commands}"
    );
    Err(StartError::new(vec![StartFault::Help { text }]))
}

/// True if `--help` comes before any `--`, or if `-h` is the only argument. Beside other arguments, `-h` often names a
/// host, as in `-h db`.
fn asks_for_help(arguments: &[OsString]) -> bool {
    let mut options = arguments.iter().take_while(|argument| *argument != "--");
    arguments == ["-h"] || options.any(|option| option == "--help")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_is_asked_for_before_two_dashes_or_by_a_single_h() {
        let asks = |line: &str| asks_for_help(&Vec::from_iter(line.split(' ').map(OsString::from)));
        for line in ["--help", "-h", "serve --help", "--help -- a"] {
            assert!(asks(line), "{line}");
        }
        for line in ["", "help", "-h db", "-v -h", "-- --help", "--helper", "--name=--help"] {
            assert!(!asks(line), "{line}");
        }
    }
}
