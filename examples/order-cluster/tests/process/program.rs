use std::io::Read;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::{Child, Command, ExitStatus, Stdio};

use catga_testkit::Wait;
use tempfile::TempDir;

/// A running order service with a temporary data directory. It is killed on drop.
pub(crate) struct Program {
    child: Child,
    pub(crate) port: u16,
    _data: TempDir,
}

const PROGRAM: &str = env!("CARGO_BIN_EXE_order-cluster");

fn command(program: &str, options: &[&str], variables: &[(&str, &str)], data: &TempDir) -> Command {
    let mut command = Command::new(program);
    command.args(options).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    for name in ["ADMIN_TOKEN", "BIND", "LOG_FORMAT", "NODE_ID", "PORT", "RUST_LOG"] {
        command.env_remove(name);
    }
    command.env("DATA_DIR", data.path().join("node1")).envs(variables.iter().copied());
    command
}

pub(crate) const WAIT: Wait = Wait::secs(20);

impl Program {
    /// Starts a single node on a free port, and waits until it listens.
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
            let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
            let port = free.local_addr().expect("an address").port();
            drop(free);
            let data = tempfile::tempdir().expect("a directory");
            let mut command = command(program, options, variables, &data);
            let started = command.env("PORT", port.to_string()).spawn();
            let mut program =
                Self { child: started.expect("the program starts"), port, _data: data };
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

    /// Sends SIGTERM, and waits until the program exits. Returns its status and log.
    pub(crate) fn terminate(mut self) -> (ExitStatus, String) {
        self.send_sigterm();
        self.wait()
    }

    fn send_sigterm(&self) {
        let id = self.child.id().to_string();
        let sent = Command::new("kill").args(["-TERM", &id]).status().expect("kill runs");
        assert!(sent.success());
    }

    /// Closes the pipe of the log, so that writes to it fail.
    pub(crate) fn close_log(&mut self) {
        drop(self.child.stderr.take());
    }

    /// Sends SIGTERM, and waits until the program exits, without reading its log.
    pub(crate) fn terminate_unread(mut self) -> ExitStatus {
        self.send_sigterm();
        self.child.wait().expect("a child")
    }

    /// Runs the program until it exits on its own. Returns its status and log.
    pub(crate) fn run_to_end(options: &[&str], variables: &[(&str, &str)]) -> (ExitStatus, String) {
        let data = tempfile::tempdir().expect("a directory");
        let child =
            command(PROGRAM, options, variables, &data).spawn().expect("the program starts");
        Self { child, port: 0, _data: data }.wait()
    }

    fn wait(&mut self) -> (ExitStatus, String) {
        let mut output = String::new();
        let stderr = self.child.stderr.as_mut().expect("stderr is piped");
        stderr.read_to_string(&mut output).expect("a UTF-8 log");
        (self.child.wait().expect("a child"), output)
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // Fails if the program has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
