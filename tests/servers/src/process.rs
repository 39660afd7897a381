use std::fs::{self, File};
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::user::User;

/// RabbitMQ needs this long on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(240);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A shell script that forks a watchdog and then execs the server. The watchdog reads a line from this process. End of
/// input means that this process was killed: the watchdog then stops the server and removes its directory. The
/// watchdog is not a child of the server, which might otherwise wait for it. It ignores SIGHUP, which the system sends
/// to both if the server is suspended when this process dies.
const SUPERVISE: &str = r#"
directory=$1
shift
exec 3<&0 </dev/null
(
    {
        trap '' HUP
        read -r _ <&3 && exit
        kill -QUIT $$
        kill -CONT $$
        while kill -0 $$; do sleep 0.1; done
        rm -rf "$directory"
    } >/dev/null 2>&1 &
)
exec "$@" 3<&-
"#;

/// A server that does not outlive this process.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    /// The pipe to the watchdog. Kept outside `child`, because `Child::wait` would close it.
    input: Option<ChildStdin>,
}

impl Process {
    /// Starts `command` as `user` in `directory`, which the watchdog may remove. Its output goes to `log`.
    pub(crate) fn start(
        command: &Command,
        directory: &Path,
        log: File,
        user: Option<User>,
    ) -> Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", SUPERVISE, "server"]).arg(directory);
        shell.arg(command.get_program()).args(command.get_args()).current_dir(directory);
        shell.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        // A separate group: a signal to the test's group kills only the test, and the watchdog then cleans up.
        shell.process_group(0);
        if let Some(user) = user {
            user.run(&mut shell);
        }
        let mut child = shell.spawn().with_context(|| format!("cannot start {command:?}"))?;
        let input = child.stdin.take();
        Ok(Self { child, input })
    }

    /// Waits until `ready` finds something. If the server ends first or takes too long, the error has its `log`.
    pub(crate) fn wait_until<T>(
        &mut self,
        name: &str,
        log: &Path,
        ready: impl Fn() -> Option<T>,
    ) -> Result<T> {
        let since = Instant::now();
        loop {
            if let Some(found) = ready() {
                return Ok(found);
            }
            if self.ended()?.is_some() || since.elapsed() > START_TIMEOUT {
                bail!("{name} does not start: {}", fs::read_to_string(log)?);
            }
            sleep(POLL_INTERVAL);
        }
    }

    pub(crate) fn wait_until_listening(&mut self, name: &str, log: &Path, port: u16) -> Result<()> {
        self.wait_until(name, log, || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok().map(drop)
        })
    }

    /// Returns the exit status, if the server has exited.
    pub(crate) fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// The id of the server's process, unless it has ended.
    pub(crate) fn id(&mut self) -> Option<u32> {
        self.ended().ok()?.is_none().then(|| self.child.id())
    }

    /// Sends `signal` to the server, unless it has ended. After SIGSTOP, waits until it is suspended.
    pub(crate) fn signal(&mut self, signal: Signal) -> Result<()> {
        if self.ended()?.is_some() {
            return Ok(());
        }
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal)?;
        if signal == Signal::STOP {
            let states = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid), states)?;
        }
        Ok(())
    }

    /// Sends `signal` to the server, and waits until it has ended.
    pub(crate) fn end(mut self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        self.child.wait().context("cannot wait for a server")?;
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Fails if the server has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(mut input) = self.input.take() {
            let _ = writeln!(input);
        }
    }
}
