//! Runs the program as a user does.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};

use catga_fleet::free_port;
use catga_testkit::Wait;
use tempfile::TempDir;

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_order-cluster");

pub(crate) const WAIT: Wait = Wait::secs(60).every_ms(10);

/// Variables that the program must not inherit from the environment of the tests.
const REMOVED_VARIABLES: &str = "ADMIN_TOKEN BACKUP_DIR BACKUP_EVERY BACKUP_KEEP BIND CLUSTER_ADDRESS CLUSTER_MEMBERS \
    CLUSTER_SECRET CLUSTER_TLS_CA CLUSTER_TLS_CERT CLUSTER_TLS_KEY DATA_DIR JOIN_TOKEN LOG_FORMAT NODE_ID PORT RUST_LOG";

/// Returns a command for `program`, with its output in pipes. `dir` is its DATA_DIR, unless `variables` has one.
pub(crate) fn command(
    program: &str,
    options: &[&str],
    variables: &[(&str, &str)],
    dir: Option<&Path>,
) -> Command {
    let mut command = Command::new(program);
    command.args(options).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    for name in REMOVED_VARIABLES.split_whitespace() {
        command.env_remove(name);
    }
    command.envs(dir.map(|dir| ("DATA_DIR", dir))).envs(variables.iter().copied());
    command
}

/// Runs the program until it exits. Returns its exit code and standard error.
pub(crate) fn run(options: &[&str], variables: &[(&str, &str)], dir: &Path) -> (i32, String) {
    let ended = command(PROGRAM, options, variables, Some(dir)).output().expect("the program runs");
    let output = String::from_utf8_lossy(&ended.stderr).into_owned();
    (ended.status.code().unwrap_or_else(|| panic!("{}: {output}", ended.status)), output)
}

/// Does the same as [`run`], with a temporary data directory.
pub(crate) fn run_to_end(options: &[&str], variables: &[(&str, &str)]) -> (i32, String) {
    let dir = tempfile::tempdir().expect("a directory");
    run(options, variables, &dir.path().join("node1"))
}

/// A process of the order service, which is a node or runs three of them. It is killed on drop.
pub(crate) struct Program {
    child: Child,
    stdout: BufReader<ChildStdout>,
    /// The port of the first node.
    pub(crate) port: u16,
    dir: PathBuf,
    _temporary: Option<TempDir>,
}

impl Program {
    /// Starts a single node on a free port, with a temporary data directory, and waits until it listens.
    pub(crate) fn start() -> Self {
        Self::start_with(&["--nodes", "1"], &[])
    }

    pub(crate) fn start_with(options: &[&str], variables: &[(&str, &str)]) -> Self {
        Self::start_program(PROGRAM, options, variables)
    }

    /// Starts a single node from a shell that has run `setup`.
    pub(crate) fn start_after(setup: &str, variables: &[(&str, &str)]) -> Self {
        let script = format!("{setup} && exec \"$0\" --nodes 1");
        Self::start_program("sh", &["-c", &script, PROGRAM], variables)
    }

    fn start_program(program: &str, options: &[&str], variables: &[(&str, &str)]) -> Self {
        // Another process may take the port before the program binds it, so this is retried.
        for _ in 0..5 {
            let port = free_port(1);
            let temporary = tempfile::tempdir().expect("a directory");
            let dir = temporary.path().join("node1");
            let mut command = command(program, options, variables, Some(&dir));
            command.env("PORT", port.to_string());
            let mut program = Self::spawn(command, port, dir, Some(temporary));
            let mut exited = false;
            WAIT.blocking_until("it listens", || {
                exited = program.child.try_wait().expect("a child").is_some();
                exited || TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
            });
            if !exited {
                return program;
            }
        }
        panic!("the order service does not start");
    }

    /// Starts three nodes with their data in `dir`, and waits until they are ready. Returns the output.
    pub(crate) fn start_all(dir: &TempDir) -> (Self, String) {
        let mut runner = Self::spawn_all(dir, free_port(3), &[], &[]);
        let output = runner.read_until("Ctrl-C drains");
        (runner, output)
    }

    /// Starts three nodes with their data in `dir`, without waiting for them.
    pub(crate) fn spawn_all(
        dir: &TempDir,
        port: u16,
        options: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        let mut command =
            command(PROGRAM, &["--port", &port.to_string()], variables, Some(dir.path()));
        command.args(options);
        Self::spawn(command, port, dir.path().to_owned(), None)
    }

    fn spawn(mut command: Command, port: u16, dir: PathBuf, temporary: Option<TempDir>) -> Self {
        let mut child = command.spawn().expect("the program starts");
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        Self { child, stdout, port, dir, _temporary: temporary }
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

    /// Returns the log of one of three nodes, by its number from 1 on.
    pub(crate) fn log_of(&self, number: u16) -> String {
        fs::read_to_string(self.dir.join(format!("node{number}.log"))).expect("a log")
    }

    /// Closes the pipe of standard error, so that writes to it fail.
    pub(crate) fn close_log(&mut self) {
        drop(self.child.stderr.take());
    }

    /// Sends a signal, such as `-TERM`.
    pub(crate) fn signal(&self, name: &str) {
        signal(name, &self.child.id().to_string());
    }

    /// Sends SIGTERM, and [waits](Self::wait).
    pub(crate) fn terminate(mut self) -> (ExitStatus, String) {
        self.signal("-TERM");
        self.wait()
    }

    /// Sends SIGTERM, and waits until the program exits, without reading its output.
    pub(crate) fn terminate_unread(mut self) -> ExitStatus {
        self.signal("-TERM");
        self.child.wait().expect("a child")
    }

    /// Waits until the program exits. Returns its status, and the rest of its standard output and error.
    pub(crate) fn wait(&mut self) -> (ExitStatus, String) {
        let mut output = String::new();
        let mut log = String::new();
        // First the log of a node, which may be longer than its pipe.
        let stderr = self.child.stderr.as_mut().expect("stderr is piped");
        stderr.read_to_string(&mut log).expect("UTF-8 output");
        self.stdout.read_to_string(&mut output).expect("UTF-8 output");
        (self.child.wait().expect("a child"), output + &log)
    }

    /// Waits until the data directories of all three nodes are unlocked.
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

impl Drop for Program {
    fn drop(&mut self) {
        // Fails if the program has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal, such as `-TERM`, to a process that the test has started.
pub(crate) fn signal(name: &str, pid: &str) {
    assert!(Command::new("kill").args([name, pid]).status().expect("kill runs").success());
}
