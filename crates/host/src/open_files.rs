use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The highest soft limit that macOS accepts if the hard limit is unlimited (setrlimit(2), `OPEN_MAX`).
const OPEN_MAX: u64 = 10_240;

/// Raises the soft limit of open files to the hard limit. The soft limit is only for programs that use
/// select(2), which accepts no descriptor above 1023 (systemd.exec(5), `LimitNOFILE=`).
pub(crate) fn raise_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return;
    }
    let raised =
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).or_else(|error| {
            match current {
                Some(current) if current < OPEN_MAX => {
                    setrlimit(Resource::Nofile, Rlimit { current: Some(OPEN_MAX), maximum })
                }
                _ => Err(error),
            }
        });
    if let Err(error) = raised {
        tracing::warn!(%error, ?current, ?maximum, "cannot raise the limit of open files");
    }
}

/// The current limit of open files and connections, if there is one.
pub(crate) fn limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Host, TokioHost};

    #[tokio::test]
    async fn a_host_raises_the_limit_of_open_files() {
        let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
        let low = Rlimit { current: Some(200), maximum };
        setrlimit(Resource::Nofile, low).expect("a process may lower its limit");
        assert_eq!(TokioHost::current().open_files_max(), maximum);
    }
}
