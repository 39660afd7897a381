use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::{BoxFuture, Connection, Files, Listener, MachineCheck, MachineNeeds, Task};

/// The machine that a node runs on, real or simulated.
///
/// # Contract
/// 1. A spawned task runs until it ends, is aborted, or the host is dropped. Dropping its [`Task`] does not
///    abort it.
/// 2. [`now`](Self::now) is monotonic; [`wall_ms`](Self::wall_ms) is not.
/// 3. [`sleep`](Self::sleep) never ends early.
/// 4. In a simulation, all results follow from the seed.
pub trait Host: fmt::Debug + Send + Sync + 'static {
    /// Runs `task` until it ends. `name` identifies it in logs.
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task;

    /// Runs `task` on its own thread, where it may block: that delays only itself and the tasks that it
    /// spawns on the runtime of the thread. In a simulation it is an ordinary task.
    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task;

    /// As [`spawn_thread`](Self::spawn_thread), with a lower priority, for background work. It still makes
    /// progress while other threads need the processor.
    fn spawn_behind(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.spawn_thread(name, task)
    }

    /// Returns a host for the same machine that runs all its tasks on one dedicated thread. Tasks that often wake each
    /// other are faster on one thread. None of them may block. The thread ends with the returned host.
    ///
    /// None if a thread has no advantage, as in a simulation.
    fn thread(&self, name: &'static str) -> Option<Arc<dyn Host>> {
        _ = name;
        None
    }

    /// Ties a task to this machine when it is not started by [`spawn`](Self::spawn), for example
    /// when a library spawns it. In a simulation, the task then ends and pauses with the machine.
    fn adopt(&self, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        task
    }

    /// Monotonic time since a fixed moment.
    fn now(&self) -> Duration;

    /// Wall-clock time in milliseconds since the Unix epoch.
    fn wall_ms(&self) -> u64;

    /// Wall-clock time since the Unix epoch at full precision, for traces.
    fn wall_time(&self) -> Duration {
        Duration::from_millis(self.wall_ms())
    }

    /// Completes after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// A uniformly random number.
    fn random(&self) -> u64;

    /// Listens for connections on `address`.
    fn listen(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>>;

    /// Resolves `address`, which is `host:port`, to addresses for [`connect`](Self::connect), in
    /// the order in which to try them. An unresponsive name server delays it by 5 s or more.
    ///
    /// The default returns `address` itself.
    ///
    /// # Cancel safety
    /// Dropping the future discards the result.
    fn resolve(&self, address: &str) -> BoxFuture<'static, io::Result<Vec<String>>> {
        Box::pin(std::future::ready(Ok(vec![address.to_owned()])))
    }

    /// Connects to `address`, which is `host:port`. It resolves a name each time: for separate timeouts,
    /// call [`resolve`](Self::resolve) before.
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Connection>>;

    /// The machine's file system.
    fn files(&self) -> Arc<dyn Files>;

    /// The limit of open files and connections of the process; None without a limit, as in a simulation.
    fn open_files_max(&self) -> Option<u64> {
        None
    }

    /// Identifies the executable of the process. Equal ids mean the same build; copies of one build may have
    /// different ids. None if it is not known.
    fn build_id(&self) -> Option<u64> {
        None
    }

    /// A hash of the whole executable, for data that no other build may use. It may block: call it on a
    /// [thread](Self::spawn_thread). None if it is not known.
    ///
    /// The default is the [`build_id`](Self::build_id).
    fn executable_hash(&self) -> Option<u64> {
        self.build_id()
    }

    /// True if the files in `dir` are lost when the machine restarts, as on a tmpfs. None in a simulation.
    fn keeps_in_memory(&self, dir: &Path) -> Option<bool> {
        _ = dir;
        None
    }

    /// Checks whether the machine meets the needs of a node. The future may block. None in a simulation.
    fn check_machine(&self, needs: MachineNeeds) -> Option<BoxFuture<'static, Vec<MachineCheck>>> {
        _ = needs;
        None
    }
}
