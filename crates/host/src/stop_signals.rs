use std::future::pending;
use std::panic::catch_unwind;
use std::{fs, io, process};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that ask a process to stop: SIGTERM, SIGINT (Ctrl-C) and SIGHUP (a closed terminal). A
/// process that was started with SIGHUP ignored, as by `nohup`, still ignores it.
///
/// No signal is lost after [`listen`](Self::listen). From then on these signals do not end the process any
/// more, even after this is dropped: the program must end itself.
#[derive(Debug)]
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    /// None if the process ignores it.
    hangup: Option<Signal>,
}

impl StopSignals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// Those of the operating system.
    ///
    /// # Panics
    /// Outside a tokio runtime that has I/O.
    pub fn listen() -> io::Result<Self> {
        let terminate = SignalKind::terminate();
        let interrupt = SignalKind::interrupt();
        let hangup =
            if ignores(SignalKind::hangup()) { None } else { Some(signal(SignalKind::hangup())?) };
        Ok(Self { terminate: signal(terminate)?, interrupt: signal(interrupt)?, hangup })
    }

    /// Installs the handlers if the signals would have no effect otherwise: the first process of a
    /// container receives only signals that it handles (pid_namespaces(7)). None for any other process, or
    /// if the program handles one of the signals itself.
    pub fn listen_as_first_process() -> Option<Self> {
        if process::id() != 1
            || handles_stop_signals(&fs::read_to_string("/proc/self/status").ok()?)
        {
            return None;
        }
        // tokio panics in a runtime without I/O, which has no signals.
        catch_unwind(Self::listen).ok()?.ok()
    }

    /// Ends with the next signal.
    ///
    /// # Cancel safety
    /// Dropping the future loses no signal.
    pub async fn next(&mut self) {
        let hung_up = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            _ = hung_up => {}
        }
    }
}

/// True if the process ignores the signal, or if that is unknown.
fn ignores(kind: SignalKind) -> bool {
    let status = fs::read_to_string("/proc/self/status");
    status.map_or(true, |status| has_signal(&status, "SigIgn:", kind))
}

/// True if the process with this `/proc/PID/status` has a handler for SIGTERM or SIGINT.
fn handles_stop_signals(status: &str) -> bool {
    let stop = [SignalKind::terminate(), SignalKind::interrupt()];
    stop.into_iter().any(|kind| has_signal(status, "SigCgt:", kind))
}

/// True if the mask in a `/proc/PID/status` has the signal: bit N-1 is for signal N (proc_pid_status(5)).
fn has_signal(status: &str, mask: &str, kind: SignalKind) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix(mask));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (kind.as_raw_value() - 1)) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signal_handlers_of_the_program_are_detected() {
        for (mask, handled) in [
            ("0000000000000000", false),
            ("0000000000000440", false),
            ("0000000000004000", true),
            ("0000000100000442", true),
        ] {
            let status = format!("SigIgn:\tffffffffffffffff\nSigCgt:\t{mask}\nCapInh:\t0\n");
            assert_eq!(handles_stop_signals(&status), handled, "{mask}");
        }
    }

    #[tokio::test]
    async fn only_the_first_process_gets_handlers() {
        assert!(StopSignals::listen_as_first_process().is_none());
        let status = fs::read_to_string("/proc/self/status").expect("a process has a status");
        assert!(!handles_stop_signals(&status), "{status}");
    }
}
