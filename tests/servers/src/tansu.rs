use std::env;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::Port;
use crate::install::{run, say};
use crate::process::Process;
use crate::program::private_directory;

const PROGRAM: &str = "tansu";
const VERSION: &str = "0.6.0";

/// The environment variable with the directory of the program.
const VARIABLE: &str = "TANSU_BIN";

/// A private Kafka-compatible broker, on a free port of 127.0.0.1. It is stopped on drop.
///
/// It is [Tansu](https://github.com/tansu-io/tansu) with its records in SQLite: neither Debian nor conda-forge has
/// Apache Kafka.
///
/// ```no_run
/// let broker = catga_servers::Tansu::start()?;
/// println!("{}", broker.address());
/// # Ok::<_, anyhow::Error>(())
/// ```
#[derive(Debug)]
pub struct Tansu {
    program: PathBuf,
    process: Option<Process>,
    port: Port,
    has_users: bool,
    dir: TempDir,
}

impl Tansu {
    /// Builds Tansu with `cargo install`, unless the program is found.
    ///
    /// # Errors
    /// When the build fails.
    pub fn install_if_missing() -> Result<()> {
        if find().is_err() && given().is_none() {
            let root = private_directory().join(PROGRAM);
            say(&format!(
                "building {PROGRAM} for the tests in {}: it takes some minutes",
                root.display()
            ));
            let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
            cargo.args([
                "install",
                PROGRAM,
                "--version",
                VERSION,
                "--locked",
                "--features",
                "libsql",
            ]);
            // Unoptimized and without debug information, which builds fastest.
            cargo.args(["--quiet", "--debug", "--root"]).arg(root);
            cargo.envs([("CARGO_PROFILE_DEV_DEBUG", "false"), ("CARGO_INCREMENTAL", "0")]);
            run(cargo.env_remove("RUSTFLAGS").env_remove("CARGO_TARGET_DIR"))?;
        }
        find().map(drop)
    }

    /// Starts a broker without topics and users.
    ///
    /// # Errors
    /// When Tansu is not installed or does not start. The error has its log.
    pub fn start() -> Result<Self> {
        let (program, port) = (find()?, Port::reserve()?);
        let dir = tempfile::Builder::new().prefix("catga-tansu-").tempdir()?;
        let mut broker = Self { program, process: None, port, has_users: false, dir };
        broker.restart()?;
        Ok(broker)
    }

    /// The address that it listens on, as `host:port`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port.number())
    }

    /// Adds a user for SCRAM-SHA-256 and SCRAM-SHA-512. After its next start, the broker requires authentication.
    ///
    /// # Errors
    /// When the broker does not run, or already requires authentication.
    pub fn add_user(&mut self, name: &str, password: &str) -> Result<()> {
        for mechanism in ["scram256", "scram512"] {
            let mut create = Command::new(&self.program);
            create.args(["user", "create", "--iterations", "4096", "--mechanism", mechanism]);
            create.args(["--broker", &format!("tcp://{}", self.address()), name, password]);
            let output = create.current_dir(self.dir.path()).stdin(Stdio::null()).output()?;
            let errors = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success(), "cannot create a user: {errors}");
        }
        self.has_users = true;
        Ok(())
    }

    /// Kills the broker, as `kill -9` does.
    ///
    /// # Errors
    /// When waiting for the process fails.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |process| process.end(Signal::KILL))
    }

    /// Kills the broker if it runs, and starts it with its data and its port.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.kill()?;
        // Clear the environment, since Tansu reads options from generic variables such as CLUSTER_ID.
        let mut broker = Command::new("env");
        broker.arg("-i").arg(&self.program).args([
            "broker",
            "--storage-engine",
            "sqlite://tansu.db",
        ]);
        broker.args(["--listener-url", &format!("tcp://{}", self.address())]);
        broker.args(["--advertised-listener-url", &format!("tcp://{}", self.address())]);
        broker.args(self.has_users.then_some("--authentication"));
        let log = self.dir.path().join("log");
        let mut process = Process::start(&broker, self.dir.path(), File::create(&log)?, None)?;
        process.wait_until_listening("Tansu", &log, self.port.number())?;
        self.process = Some(process);
        Ok(())
    }
}

fn given() -> Option<PathBuf> {
    env::var_os(VARIABLE).filter(|given| !given.is_empty()).map(PathBuf::from)
}

/// Finds the program in `TANSU_BIN` if that is set, otherwise in an earlier installation. Ignores `PATH`, where Tansu
/// may have been built without SQLite.
fn find() -> Result<PathBuf> {
    let directory = given().unwrap_or_else(|| private_directory().join(PROGRAM).join("bin"));
    let program = std::path::absolute(directory.join(PROGRAM))?;
    program.is_file().then_some(program).with_context(|| {
        format!(
            "{PROGRAM} is not in {}: run `cargo xtask test --long`, which builds it, or set {VARIABLE} to the \
             directory of version {VERSION} with the feature `libsql`",
            directory.display()
        )
    })
}
