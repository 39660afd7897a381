//! Says why a process of the service does not run.

use std::fmt;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

/// Why a process of the service does not run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// An operation on the process or its log failed.
    #[error("cannot {operation} {path}: {source}", path = path.display())]
    Io {
        /// The program or its log.
        path: PathBuf,
        /// The operation, such as `start`.
        operation: &'static str,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The process exited on its own.
    #[error("{node} ended ({status}); {}its log is {}", LastLines(output), log.display())]
    Exited {
        /// The name of the node.
        node: String,
        /// The exit status.
        status: ExitStatus,
        /// The log since the process started.
        output: String,
        /// The log file.
        log: PathBuf,
    },
    /// The process did not reach a state in time.
    #[error("{node} did not {expected} within {waited:?}; its log is {}", log.display())]
    TimedOut {
        /// The name of the node.
        node: String,
        /// The expected state, such as `become ready`.
        expected: &'static str,
        /// The time waited.
        waited: Duration,
        /// The log file.
        log: PathBuf,
    },
    /// No node reports itself as the leader.
    #[error("no node became the leader within {waited:?}")]
    NoLeader {
        /// How long the nodes were polled.
        waited: Duration,
    },
}

impl ServerError {
    /// Returns the name of the node if its process was killed by SIGKILL.
    pub fn killed(&self) -> Option<&str> {
        match self {
            Self::Exited { node, status, .. } => {
                (status.signal() == Some(SIGKILL)).then_some(node.as_str())
            }
            _ => None,
        }
    }

    /// Returns true if the process exited because another program listens on its port.
    pub fn is_port_taken(&self) -> bool {
        matches!(self, Self::Exited { output, .. } if output.contains(catga::host::PORT_TAKEN))
    }
}

const SIGKILL: i32 = 9;

/// Displays the end of a log.
struct LastLines<'a>(&'a str);

const LINES: usize = 8;

impl fmt::Display for LastLines<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<_> = self.0.lines().collect();
        if lines.is_empty() {
            return f.write_str("it logged nothing, so the disk of the log may be full; ");
        }
        writeln!(f, "it last logged:")?;
        let from = lines.len().saturating_sub(LINES);
        lines[from..].iter().try_for_each(|line| writeln!(f, "  {line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_lines_are_shown() {
        let output: String = (1..=10).map(|line| format!("line {line}\n")).collect();
        let shown = LastLines(&output).to_string();
        assert!(
            shown.starts_with("it last logged:\n  line 3\n") && shown.ends_with("  line 10\n"),
            "{shown}"
        );
        assert!(LastLines("").to_string().starts_with("it logged nothing"));
    }
}
