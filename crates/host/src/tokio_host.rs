use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::name_resolver::SYSTEM_RESOLVER;
use crate::threads::spawn_os_thread;
use crate::{
    Accept, BoxFuture, Connection, Disk, Files, Host, Listener, MachineCheck, MachineNeeds, Task,
    TaskEnd, TaskHandle, machine, open_files,
};

/// The real machine, on the tokio runtime in which it was created.
#[derive(Clone, Debug)]
pub struct TokioHost {
    runtime: Handle,
    start: Instant,
    /// Ends the thread of the runtime when the last clone is dropped; None if the host does not own the runtime.
    _thread: Option<Arc<oneshot::Sender<()>>>,
}

impl TokioHost {
    /// The host of the current tokio runtime. It raises the limit of open files to the hard limit,
    /// and handles SIGXFSZ, so that a file size limit does not end the process.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn current() -> Self {
        open_files::raise_limit();
        crate::file_size_limit::survive_signal();
        Self { runtime: Handle::current(), start: Instant::now(), _thread: None }
    }
}

impl Host for TokioHost {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        Task::new(TokioTask { name, handle: self.runtime.spawn(task) })
    }

    /// The thread has its own runtime with timers and without I/O, so that only a futex wakes it. An abort
    /// takes effect at the next await of the task.
    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        run_on_thread(name, task, || {})
    }

    fn spawn_behind(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        run_on_thread(name, task, lower_priority)
    }

    /// The thread's runtime has I/O, unlike the runtime of [`spawn_thread`](Self::spawn_thread).
    fn thread(&self, name: &'static str) -> Option<Arc<dyn Host>> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.inspect_err(|error| log_no_thread(name, error)).ok()?;
        let (thread, end) = oneshot::channel::<()>();
        let host = Self {
            runtime: runtime.handle().clone(),
            start: self.start,
            _thread: Some(thread.into()),
        };
        // Dropping the runtime ends its tasks.
        let run = move || drop(runtime.block_on(end));
        let started = spawn_os_thread(name, Box::new(run));
        started.inspect_err(|error| log_no_thread(name, error)).ok()?;
        Some(Arc::new(host))
    }

    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        u64::try_from(self.wall_time().as_millis()).unwrap_or(u64::MAX)
    }

    fn wall_time(&self) -> Duration {
        // A clock before 1970 counts as 1970: the time of the journal does not depend on it.
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn random(&self) -> u64 {
        getrandom::u64().expect("the operating system provides random bytes")
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        Box::pin(async move { Ok(Listener::new(TcpAccept(TcpListener::bind(address).await?))) })
    }

    fn resolve(&self, address: &str) -> BoxFuture<'static, io::Result<Vec<String>>> {
        let address = address.to_owned();
        Box::pin(async move {
            let found = SYSTEM_RESOLVER.resolve(&address).await?;
            Ok(found.iter().map(SocketAddr::to_string).collect())
        })
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Connection>> {
        let address = address.to_owned();
        Box::pin(async move {
            // Avoids tokio's resolver, which could occupy hundreds of threads with `getaddrinfo`.
            let found = SYSTEM_RESOLVER.resolve(&address).await?;
            let stream = TcpStream::connect(&found[..]).await?;
            // As for accepted connections.
            stream.set_nodelay(true)?;
            Ok(Connection::tcp(stream))
        })
    }

    fn files(&self) -> Arc<dyn Files> {
        Arc::new(Disk)
    }

    fn open_files_max(&self) -> Option<u64> {
        open_files::limit()
    }

    fn build_id(&self) -> Option<u64> {
        crate::build_id::current()
    }

    fn executable_hash(&self) -> Option<u64> {
        crate::build_id::executable_hash()
    }

    fn keeps_in_memory(&self, dir: &Path) -> Option<bool> {
        Some(machine::is_in_memory(dir))
    }

    fn check_machine(&self, needs: MachineNeeds) -> Option<BoxFuture<'static, Vec<MachineCheck>>> {
        Some(Box::pin(machine::check(needs)))
    }
}

fn log_no_thread(thread: &str, error: &io::Error) {
    tracing::error!(thread, %error, "cannot start a thread");
}

fn panicked(name: &str, panic: &(dyn Any + Send)) -> TaskEnd {
    let message = panic.downcast_ref::<&str>().copied();
    let message = message.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    TaskEnd::Panicked(format!("task `{name}`: {}", message.unwrap_or("it panicked")))
}

/// A task on its own thread.
struct ThreadTask {
    abort: Mutex<Option<oneshot::Sender<()>>>,
    end: oneshot::Receiver<TaskEnd>,
}

impl TaskHandle for ThreadTask {
    fn abort(&self) {
        let abort = self.abort.lock().take();
        // Sending fails if the task has ended.
        let _ = abort.map(|abort| abort.send(()));
    }

    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<TaskEnd> {
        Pin::new(&mut self.end).poll(cx).map(|end| end.unwrap_or(TaskEnd::Aborted))
    }
}

/// A task on a tokio runtime; also used by the virtual host.
#[doc(hidden)]
#[derive(Debug)]
pub struct TokioTask {
    pub name: &'static str,
    pub handle: JoinHandle<()>,
}

impl TaskHandle for TokioTask {
    fn abort(&self) {
        self.handle.abort();
    }

    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<TaskEnd> {
        let name = self.name;
        Pin::new(&mut self.handle).poll(cx).map(|end| match end {
            Ok(()) => TaskEnd::Finished,
            Err(error) if error.is_cancelled() => TaskEnd::Aborted,
            Err(error) => TaskEnd::Panicked(format!("task `{name}`: {error}")),
        })
    }
}

struct TcpAccept(TcpListener);

impl Accept for TcpAccept {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async {
            let (stream, peer) = self.0.accept().await?;
            // Messages are small, and the other end waits for them. The call fails only if the
            // client has disconnected, which is not an error of the listener.
            let _ = stream.set_nodelay(true);
            Ok((Connection::tcp(stream), peer))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// Runs `task` on a new thread, after `begin`.
fn run_on_thread(name: &'static str, task: BoxFuture<'static, ()>, begin: fn()) -> Task {
    let (ended, end) = oneshot::channel();
    let (abort, aborted) = oneshot::channel::<()>();
    let run = move || {
        begin();
        let runtime = Builder::new_current_thread().enable_time().build();
        let runtime = runtime.expect("the machine has room for one more runtime");
        // The tasks that it spawned end with the runtime, before the end is reported.
        let done = catch_unwind(AssertUnwindSafe(|| {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    Ok(()) = aborted => TaskEnd::Aborted,
                    () = task => TaskEnd::Finished,
                }
            })
        }));
        drop(runtime);
        // Sending fails if the `Task` was dropped.
        let _ = ended.send(done.unwrap_or_else(|panic| panicked(name, &*panic)));
    };
    let thread = spawn_os_thread(name, Box::new(run));
    // If the thread did not start, `ended` is dropped, which reports the end.
    if let Err(error) = thread {
        log_no_thread(name, &error);
    }
    Task::new(ThreadTask { abort: Mutex::new(Some(abort)), end })
}

/// Lowers the priority of the current thread, on Linux only. It then gets a third of the processor
/// time of other threads.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(5) {
        tracing::debug!(%error, "cannot lower the priority of a background thread");
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::timeout;

    #[tokio::test(start_paused = true)]
    async fn a_timeout_returns_what_is_ready() {
        let host = TokioHost::current();
        let limit = Duration::from_millis(10);
        assert_eq!(timeout(&host, limit, async { 7 }).await, Ok(7));
        assert!(timeout(&host, limit, std::future::pending::<()>()).await.is_err());
        assert!(host.now() >= limit);
    }

    #[tokio::test]
    async fn a_task_reports_how_it_ended() {
        let host = TokioHost::current();
        assert_eq!(host.spawn("ends", Box::pin(async {})).await, TaskEnd::Finished);
        let task = host.spawn("waits", Box::pin(std::future::pending()));
        task.abort();
        assert_eq!(task.await, TaskEnd::Aborted);
        let task = host.spawn("panics", Box::pin(async { panic!("oh") }));
        assert!(matches!(task.await, TaskEnd::Panicked(_)));
    }

    #[tokio::test]
    async fn tasks_of_a_thread_share_it_until_its_host_is_dropped() {
        let host = TokioHost::current();
        let thread = host.thread("side").expect("the machine has a thread");
        let listener = thread.listen(([127, 0, 0, 1], 0).into()).await.expect("a port is free");
        let address = listener.local_addr().expect("it listens").to_string();
        let (sent, mut names) = tokio::sync::mpsc::unbounded_channel();
        for _ in 0..2 {
            let there = thread.clone();
            let address = address.clone();
            let sent = sent.clone();
            let task = async move {
                there.connect(&address).await.expect("the listener is open");
                there.sleep(Duration::from_millis(1)).await;
                sent.send(std::thread::current().name().map(str::to_owned))
                    .expect("the test waits");
            };
            assert_eq!(thread.spawn("connects", Box::pin(task)).await, TaskEnd::Finished);
            assert_eq!(names.recv().await, Some(Some("side".to_owned())));
        }
        let waits = thread.spawn("waits", Box::pin(std::future::pending()));
        drop(thread);
        assert_eq!(waits.await, TaskEnd::Aborted);
    }

    #[tokio::test]
    async fn a_connection_can_move_to_another_runtime() {
        let host = TokioHost::current();
        let thread = host.thread("side").expect("the machine has a thread");
        let listener = host.listen(([127, 0, 0, 1], 0).into()).await.expect("a port is free");
        let address = listener.local_addr().expect("it listens").to_string();
        let mut ours = host.connect(&address).await.expect("the listener is open");
        let (theirs, _) = listener.accept().await.expect("a client has connected");
        let echo = async move {
            let mut here = theirs.here().expect("the machine has room");
            let mut byte = [0];
            here.read_exact(&mut byte).await.expect("it is sent");
            here.write_all(&byte).await.expect("it is open");
        };
        let echo = thread.spawn("echo", Box::pin(echo));
        ours.write_all(b"7").await.expect("it is open");
        let mut answer = [0];
        ours.read_exact(&mut answer).await.expect("it is answered");
        assert_eq!(answer, *b"7");
        assert_eq!(echo.await, TaskEnd::Finished);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_background_task_has_a_lower_priority() {
        let host = TokioHost::current();
        let own = || rustix::process::getpriority_process(None).expect("a priority");
        let (sender, received) = oneshot::channel();
        let behind = async move { sender.send(own()).expect("the test waits") };
        drop(host.spawn_behind("behind", Box::pin(behind)));
        assert!(received.await.expect("it ran") > own());
    }

    #[tokio::test]
    async fn a_task_on_its_own_thread_may_block() {
        let host = TokioHost::current();
        let (sent, received) = std::sync::mpsc::channel();
        let blocks = host.spawn_thread("blocks", Box::pin(async move { _ = received.recv() }));
        sent.send(()).expect("it waits, and this thread goes on");
        assert_eq!(blocks.await, TaskEnd::Finished);
        let task = host.spawn_thread("waits", Box::pin(std::future::pending()));
        task.abort();
        assert_eq!(task.await, TaskEnd::Aborted);
        let task = host.spawn_thread("panics", Box::pin(async { panic!("oh") }));
        assert_eq!(task.await, TaskEnd::Panicked("task `panics`: oh".to_owned()));
    }
}
