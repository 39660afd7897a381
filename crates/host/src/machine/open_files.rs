use rustix::process::{Resource, getrlimit};

use super::{MachineCheck, Severity};

/// Below this, a server accepts fewer connections than it could.
const ENOUGH: u64 = 8192;

/// The minimum that the log, the history and the connections to peers need.
const LEAST: u64 = 256;

pub(super) fn check() -> MachineCheck {
    evaluate(getrlimit(Resource::Nofile).current)
}

fn evaluate(limit: Option<u64>) -> MachineCheck {
    let how =
        "raise the hard limit (LimitNOFILE= of systemd, `ulimit -Hn`, --ulimit nofile= of Docker)";
    let (severity, found) = match limit {
        None => (Severity::Good, "unlimited".to_owned()),
        Some(limit @ ENOUGH..) => (Severity::Good, format!("the limit is {limit}")),
        Some(limit @ LEAST..) => (
            Severity::Warning,
            format!("the limit is {limit}, which restricts the number of connections: {how}"),
        ),
        Some(limit) => (
            Severity::Error,
            format!("the limit is {limit}, but a node needs at least {LEAST}: {how}"),
        ),
    };
    MachineCheck::new("open files", severity, found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_limit_is_a_warning_or_an_error() {
        for (limit, severity) in [
            (None, Severity::Good),
            (Some(524_288), Severity::Good),
            (Some(1024), Severity::Warning),
            (Some(64), Severity::Error),
        ] {
            assert_eq!(evaluate(limit).severity, severity, "{limit:?}");
        }
    }
}
