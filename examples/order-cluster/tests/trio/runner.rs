use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};

use catga_fleet::free_port;
use catga_testkit::Wait;
use tempfile::TempDir;

/// A running order service with three nodes. It is killed on drop.
pub(crate) struct Runner {
    child: Child,
    stdout: BufReader<ChildStdout>,
    pub(crate) port: u16,
    dir: PathBuf,
}

/// Returns a command for the program with only these `variables` and the data directory.
pub(crate) fn program(options: &[&str], variables: &[(&str, &str)], dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_order-cluster"));
    command.args(options).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let tls = ["CLUSTER_TLS_CA", "CLUSTER_TLS_CERT", "CLUSTER_TLS_KEY"];
    for name in ["NODE_ID", "PORT", "BIND", "RUST_LOG", "CLUSTER_SECRET"].into_iter().chain(tls) {
        command.env_remove(name);
    }
    command.env("DATA_DIR", dir).envs(variables.iter().copied());
    command
}

/// Runs the program until it exits. Returns its exit code and standard error.
pub(crate) fn run(options: &[&str], variables: &[(&str, &str)], dir: &Path) -> (i32, String) {
    let ended = program(options, variables, dir).output().expect("the program runs");
    let output = String::from_utf8_lossy(&ended.stderr).into_owned();
    (ended.status.code().unwrap_or_else(|| panic!("{}: {output}", ended.status)), output)
}

pub(crate) const WAIT: Wait = Wait::secs(60).every_ms(10);

impl Runner {
    /// Starts three nodes with their data in `dir`, without waiting for them.
    pub(crate) fn spawn(dir: &TempDir, port: u16) -> Self {
        Self::spawn_with(dir, port, &[])
    }

    /// Like [`spawn`](Self::spawn), with additional `options`.
    pub(crate) fn spawn_with(dir: &TempDir, port: u16, options: &[&str]) -> Self {
        Self::spawn_with_variables(dir, port, options, &[])
    }

    /// Like [`spawn_with`](Self::spawn_with), with additional `variables`.
    pub(crate) fn spawn_with_variables(
        dir: &TempDir,
        port: u16,
        options: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        let dir = dir.path().to_owned();
        let port_option = ["--port", &port.to_string()];
        let mut command = program(&[&port_option, options].concat(), variables, &dir);
        let mut child = command.spawn().expect("the program starts");
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        Self { child, stdout, port, dir }
    }

    /// Starts three nodes, and waits until they are ready. Returns the output.
    pub(crate) fn start(dir: &TempDir) -> (Self, String) {
        let mut runner = Self::spawn(dir, free_port(3));
        let output = runner.read_until("Ctrl-C drains");
        (runner, output)
    }

    /// Reads the output up to a line that contains `text`, and returns what was read.
    pub(crate) fn read_until(&mut self, text: &str) -> String {
        let mut output = String::new();
        while !output.contains(text) {
            let read = self.stdout.read_line(&mut output).expect("UTF-8 output");
            assert!(read > 0, "the program exited, and printed {output} {}", self.wait().1);
        }
        output
    }

    /// Returns the port of a node, by its number from 1 on.
    pub(crate) fn port_of(&self, number: u16) -> u16 {
        self.port + number - 1
    }

    /// Returns the log of a node, by its number from 1 on.
    pub(crate) fn log_of(&self, number: u16) -> String {
        let log = self.dir.join(format!("node{number}.log"));
        fs::read_to_string(log).expect("a log")
    }

    /// Sends a signal, such as `-TERM`.
    pub(crate) fn signal(&self, name: &str) {
        let id = self.child.id().to_string();
        let sent = Command::new("kill").args([name, &id]).status().expect("kill runs");
        assert!(sent.success());
    }

    /// Waits until the program exits. Returns its status, and the rest of its standard output and error.
    pub(crate) fn wait(&mut self) -> (ExitStatus, String) {
        let mut output = String::new();
        self.stdout.read_to_string(&mut output).expect("UTF-8 output");
        let stderr = self.child.stderr.as_mut().expect("stderr is piped");
        stderr.read_to_string(&mut output).expect("UTF-8 output");
        (self.child.wait().expect("a child"), output)
    }

    /// Waits until all data directories are unlocked.
    pub(crate) fn wait_until_nodes_exited(&self) {
        for number in 1..=3 {
            let lock = self.dir.join(format!("node{number}/lock"));
            // A node that exited early has created no lock file.
            WAIT.blocking_until("the data directory is unlocked", || {
                fs::File::open(&lock).map_or(true, |lock| lock.try_lock().is_ok())
            });
        }
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        // Fails if the program has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
