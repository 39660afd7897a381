use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::install::{find_or_install, install};
use crate::process::Process;
use crate::{Port, Program};

/// Not in `ALL`: its script has no `--version`, and would start a server.
pub(crate) const PROGRAM: Program = Program {
    name: "RabbitMQ",
    programs: &["rabbitmq-server"],
    variable: "RABBITMQ_BIN",
    // Searched before `PATH`, where Debian's wrapper script switches to the service's user and directories.
    directories: &["/usr/lib/rabbitmq/bin"],
    debian: "rabbitmq-server",
    conda: "rabbitmq-server",
};

/// One scheduler that does not spin, and no listener for other machines.
const ERLANG: &str = "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none -start_epmd false \
                      -kernel inet_dist_use_interface {127,0,0,1}";

const SAVE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A private RabbitMQ server in a temporary directory, on a free port of 127.0.0.1. It takes some seconds to start,
/// and is stopped on drop.
///
/// ```no_run
/// let server = catga_servers::RabbitMq::start("max_message_size = 65536")?;
/// println!("{}", server.url());
/// # Ok::<_, anyhow::Error>(())
/// ```
#[derive(Debug)]
pub struct RabbitMq {
    programs: PathBuf,
    process: Option<Process>,
    /// Erlang's port mapper. Otherwise the server would start its own, which would outlive the server.
    _epmd: Process,
    /// The ports of AMQP, the port mapper, and Erlang distribution.
    ports: [Port; 3],
    dir: TempDir,
}

impl RabbitMq {
    /// The administrator's user name.
    pub const USER: &str = "catga";
    /// The password of the user.
    pub const PASSWORD: &str = "secret";

    /// Starts a server. `settings` are appended to its `rabbitmq.conf`.
    ///
    /// # Errors
    /// When RabbitMQ is not installed or does not start. The error has its log.
    pub fn start(settings: &str) -> Result<Self> {
        let programs = find()?;
        let dir = tempfile::Builder::new().prefix("catga-rabbitmq-").tempdir()?;
        let ports = [Port::reserve()?, Port::reserve()?, Port::reserve()?];
        let (port, user, password) = (ports[0].number(), Self::USER, Self::PASSWORD);
        let own = format!(
            "listeners.tcp.1 = 127.0.0.1:{port}\ndefault_user = {user}\ndefault_pass = {password}\n\
             log.file = false\nlog.console = true\n"
        );
        fs::write(dir.path().join("rabbitmq.conf"), format!("{own}{settings}\n"))?;
        fs::write(dir.path().join("enabled_plugins"), "[].\n")?;
        let mut epmd = Command::new("env");
        epmd.arg(path_with(&programs)).args(["epmd", "-address", "127.0.0.1", "-port"]);
        epmd.arg(ports[1].number().to_string());
        let log = File::create(dir.path().join("epmd.log"))?;
        let epmd = Process::start(&epmd, dir.path(), log, None)?;
        let mut server = Self { programs, process: None, _epmd: epmd, ports, dir };
        server.restart()?;
        Ok(server)
    }

    /// The URL, with the user and the password.
    pub fn url(&self) -> String {
        format!("amqp://{}:{}@127.0.0.1:{}", Self::USER, Self::PASSWORD, self.ports[0].number())
    }

    /// Waits until a kill can no longer lose a quorum queue that was declared.
    ///
    /// RabbitMQ confirms a declaration seconds before it writes the queue's id to `names.dets`. A queue that is missing
    /// there after a restart may never elect a leader: <https://github.com/rabbitmq/rabbitmq-server/issues/15725>.
    ///
    /// # Errors
    /// When the files cannot be read, or a queue is not registered in time.
    pub fn wait_until_queues_are_saved(&self) -> Result<()> {
        let dir = self.dir.path().join("data/rabbit@localhost/quorum/rabbit@localhost");
        let since = Instant::now();
        for entry in fs::read_dir(&dir).with_context(|| dir.display().to_string())? {
            let entry = entry?;
            // The directory of a queue is named by its id.
            let id = entry.file_name().into_encoded_bytes();
            while entry.path().is_dir()
                && !fs::read(dir.join("names.dets"))?.windows(id.len()).any(|bytes| bytes == id)
            {
                if since.elapsed() > SAVE_TIMEOUT {
                    bail!("RabbitMQ has not registered the queue in {}", entry.path().display());
                }
                sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Begins or ends an alarm for memory, during which the server blocks all publishers.
    ///
    /// # Errors
    /// When `rabbitmqctl` fails.
    pub fn set_alarm(&self, is_on: bool) -> Result<()> {
        let mut control = Command::new("env");
        control.arg(path_with(&self.programs)).arg(self.programs.join("rabbitmqctl"));
        control.args(["-n", "rabbit@localhost", "set_vm_memory_high_watermark"]);
        control.arg(if is_on { "0" } else { "0.4" }).env("HOME", self.dir.path());
        control.env("RABBITMQ_CONF_ENV_FILE", self.dir.path().join("none.conf"));
        control.env("ERL_EPMD_PORT", self.ports[1].number().to_string());
        let output = control.env("RABBITMQ_CTL_ERL_ARGS", ERLANG).output()?;
        if !output.status.success() {
            bail!("rabbitmqctl has failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }

    /// Kills the server, as `kill -9` does.
    ///
    /// # Errors
    /// When waiting for the process fails.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |process| process.end(Signal::KILL))
    }

    /// Kills the server if it runs, and starts it with its data and its port.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.kill()?;
        let (dir, [_, epmd, distribution]) = (self.dir.path(), &self.ports);
        let mut server = Command::new("env");
        server.arg(path_with(&self.programs));
        for (variable, file) in [
            ("HOME", ""),
            ("RABBITMQ_CONF_ENV_FILE", "none.conf"),
            ("RABBITMQ_ADVANCED_CONFIG_FILE", "none.config"),
            ("RABBITMQ_CONFIG_FILE", "rabbitmq.conf"),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", "enabled_plugins"),
            ("RABBITMQ_MNESIA_BASE", "data"),
            ("RABBITMQ_LOG_BASE", "logs"),
        ] {
            server.arg(format!("{variable}={}", dir.join(file).display()));
        }
        server.arg(format!("ERL_EPMD_PORT={}", epmd.number()));
        server.arg(format!("RABBITMQ_DIST_PORT={}", distribution.number()));
        server.arg(format!("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS={ERLANG}"));
        server.args(["ERL_EPMD_ADDRESS=127.0.0.1", "RABBITMQ_NODENAME=rabbit@localhost"]);
        // With this variable the script execs the server, so that signals reach the server.
        server.arg("RUNNING_UNDER_SYSTEMD=true").arg(self.programs.join(PROGRAM.programs[0]));
        let mut process = Process::start(&server, dir, File::create(dir.join("log"))?, None)?;
        process.wait_until_listening("RabbitMQ", &dir.join("log"), self.ports[0].number())?;
        self.process = Some(process);
        Ok(())
    }
}

/// Installs RabbitMQ unless it is found.
pub(crate) fn install_if_missing() -> Result<()> {
    find_or_install(find, || install(&PROGRAM)).map(drop)
}

fn given() -> Option<PathBuf> {
    env::var_os(PROGRAM.variable).filter(|given| !given.is_empty()).map(PathBuf::from)
}

/// Finds the directory: `RABBITMQ_BIN` if set, otherwise Debian's package, `PATH` or an earlier installation.
pub(crate) fn find() -> Result<PathBuf> {
    let Program { programs, variable, directories, .. } = PROGRAM;
    let path = env::var_os("PATH").unwrap_or_default();
    let known = directories.iter().map(PathBuf::from).chain(env::split_paths(&path));
    let known = known.chain([PROGRAM.prefix().join("bin")]);
    let places = given().map_or_else(|| known.collect(), |given| vec![given]);
    let found = places.into_iter().find(|place| place.join(programs[0]).is_file());
    match found {
        Some(found) => Ok(std::path::absolute(found)?),
        None if given().is_some() => bail!("{variable} must be the directory of {}", programs[0]),
        None => bail!(PROGRAM.missing()),
    }
}

/// Returns an `env` argument that prepends `programs` to `PATH`. Conda installs Erlang there too.
fn path_with(programs: &Path) -> OsString {
    let mut path = OsString::from("PATH=");
    path.extend([programs.as_os_str(), ":".as_ref(), &env::var_os("PATH").unwrap_or_default()]);
    path
}
