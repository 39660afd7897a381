use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga_host::{BoxFuture, Connection, Files, Host, Listener, Task, TokioHost, TokioTask};
use catga_vocabulary::Timestamp;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use crate::Trace;
use crate::clock::START;
use crate::disk::{Lost, SimDisk};
use crate::network::{NetworkInterface, SimNetwork};
use crate::process::Process;
use crate::tasks::Tasks;

/// A simulated machine for tests. Its clocks are virtual, its random numbers follow from a seed, and it can
/// crash.
///
/// Time stands still while a task runs, and jumps to the next timer when all tasks wait: a day passes at
/// once, with all timers in order. Connections use the real loopback interface, and time does not wait for
/// them, unless the machine is part of a simulated [network](Self::in_network).
///
/// [`crash`](Self::crash) ends the process of the machine, and [`power_cut`](Self::power_cut) also loses
/// unsynced changes on the [disk](Self::disk). A later process finds the surviving data, on this machine or on
/// [another with its disk](Self::with_disk). [`pause`](Self::pause) suspends the process. The process consists of the
/// tasks that were [spawned](Host::spawn) or [adopted](Host::adopt) here, without the future of the test itself.
///
/// [`run`](crate::run()) creates a machine. In a `#[tokio::test(start_paused = true)]`, use
/// [`new`](Self::new).
///
/// # Example
/// ```
/// use std::time::Duration;
///
/// catga_virtual_host::run(7, async |host| {
///     let start = host.wall();
///     host.advance(Duration::from_secs(86_400)).await; // at once
///     assert_eq!(host.wall(), start + Duration::from_secs(86_400));
/// });
/// ```
pub struct VirtualHost {
    seed: u64,
    /// Only for clocks and connections: tasks must be tracked.
    tokio: TokioHost,
    runtime: Handle,
    /// Locked for one number.
    random: Mutex<fastrand::Rng>,
    /// The wall clock when [`Host::now`] was zero, adjusted by later changes. Relaxed, because it orders
    /// nothing else.
    wall_base_ms: AtomicU64,
    /// Zero if it is not set.
    build_id: AtomicU64,
    /// Not locked while a task runs.
    tasks: Mutex<Tasks>,
    process: Arc<Process>,
    disk: SimDisk,
    network: Option<NetworkInterface>,
    /// Each running `stop` holds a clone. Tasks that use the host while they are dropped must not power it on.
    ending: Arc<()>,
}

/// Multiplies the machine's seed to derive the disk's seed. Odd, so that different seeds stay different.
const DISK_SEED: u64 = 0x9e37_79b9_7f4a_7c15;

impl VirtualHost {
    /// A machine with an empty disk, on the current tokio runtime, which must be paused and have one
    /// thread. Its wall clock starts at 2026-01-01T00:00:00Z.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn new(seed: u64) -> Arc<Self> {
        // The disk and the machine must not draw the same numbers.
        Self::with_disk(seed, SimDisk::new(seed.wrapping_mul(DISK_SEED)))
    }

    /// A machine with the disk of an earlier one, whose process should have [ended](Self::crash).
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn with_disk(seed: u64, disk: SimDisk) -> Arc<Self> {
        Self::build(seed, disk, None)
    }

    /// A machine called `name` in `network`, with the given disk. [`connect`](Host::connect) accepts
    /// addresses such as `node1:5001`, and [`listen`](Host::listen) uses only the port of its address.
    /// Events are traced in the network's trace, under the name of the machine.
    ///
    /// It replaces an earlier machine with this name, as after a power loss.
    ///
    /// # Panics
    /// Outside a tokio runtime; if the name is invalid in an address; if the network has 250 machines.
    pub fn in_network(seed: u64, disk: SimDisk, network: &SimNetwork, name: &str) -> Arc<Self> {
        disk.set_trace(network.trace().named(name));
        Self::build(seed, disk, Some(NetworkInterface::new(network, name)))
    }

    fn build(seed: u64, disk: SimDisk, network: Option<NetworkInterface>) -> Arc<Self> {
        disk.trace().note(format_args!("machine {seed}"));
        Arc::new(Self {
            seed,
            tokio: TokioHost::current(),
            runtime: Handle::current(),
            random: Mutex::new(fastrand::Rng::with_seed(seed)),
            wall_base_ms: AtomicU64::new(START.as_millis()),
            build_id: AtomicU64::new(0),
            tasks: Mutex::new(Tasks::default()),
            process: Arc::default(),
            disk,
            network,
            ending: Arc::default(),
        })
    }

    /// The seed of all random numbers.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Advances the time by `duration`. The timers in between end in their order, and the tasks that they
    /// wake run.
    ///
    /// # Cancel safety
    /// Dropping the future stops the wait; the time that has passed stays.
    pub async fn advance(&self, duration: Duration) {
        self.tokio.sleep(duration).await;
    }

    /// The time of the wall clock.
    pub fn wall(&self) -> Timestamp {
        Timestamp::from_millis(self.wall_ms())
    }

    /// Sets the wall clock, like an operator or NTP. The monotonic clock does not change.
    pub fn set_wall(&self, time: Timestamp) {
        let base_ms = time.as_millis().wrapping_sub(self.now_ms());
        self.wall_base_ms.store(base_ms, Ordering::Relaxed);
    }

    /// Sets the wall clock forward.
    pub fn step_wall(&self, by: Duration) {
        let forward_ms = self.wall_ms().saturating_add(millis(by));
        self.set_wall(Timestamp::from_millis(forward_ms));
    }

    /// Sets the wall clock back, at most to 1970.
    pub fn step_wall_back(&self, by: Duration) {
        let back_ms = self.wall_ms().saturating_sub(millis(by));
        self.set_wall(Timestamp::from_millis(back_ms));
    }

    /// The names of the running tasks, oldest first.
    pub fn tasks(&self) -> Vec<&'static str> {
        self.tasks.lock().running()
    }

    /// The disk of the machine.
    pub fn disk(&self) -> &SimDisk {
        &self.disk
    }

    /// The trace of started tasks, crashes and all changes of the disk. It belongs to the disk, and stays
    /// with it on another machine.
    pub fn trace(&self) -> Trace {
        self.disk.trace()
    }

    /// The name of the machine in its network.
    pub fn name(&self) -> Option<&str> {
        self.network.as_ref().map(NetworkInterface::name)
    }

    /// Suspends the process, like SIGSTOP: its tasks do not run until it is [resumed](Self::resume). Clocks
    /// advance, running syncs finish, and the kernel still accepts connections and data, as far as buffers
    /// have space.
    pub fn pause(&self) {
        if self.process.pause() {
            self.disk.trace().note("pause");
        }
    }

    /// Resumes the process: tasks that were woken in the meantime run.
    pub fn resume(&self) {
        if self.process.resume() {
            self.disk.trace().note("resume");
        }
    }

    /// Ends the process and its tasks, even if it is paused. Everything that the tasks own is dropped when
    /// this returns. Open files become invalid, locks are released, written data stays readable, and the
    /// kernel closes the connections. Tasks that are spawned later run.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop the crash.
    pub async fn crash(&self) {
        self.stop(Lost::None).await;
    }

    /// Ends all tasks like [`crash`](Self::crash), because of a power loss: unsynced changes are
    /// [partly lost](SimDisk::crash). The other machines of the network are not notified, until this one
    /// [has power again](Self::power_on).
    ///
    /// # Cancel safety
    /// As [`crash`](Self::crash).
    pub async fn power_cut(&self) {
        self.stop(Lost::Some).await;
    }

    /// Restores the power of a machine in a network after a [`power_cut`](Self::power_cut). Spawning a
    /// task, listening and connecting do the same, so this is only for a machine on which nothing runs yet.
    pub fn power_on(&self) {
        if Arc::strong_count(&self.ending) == 1 {
            self.network.iter().for_each(NetworkInterface::power_on);
        }
    }

    async fn stop(&self, lost: Lost) {
        let _ending = Arc::clone(&self.ending);
        // Disconnects first, so that the tasks cannot send anything while they are dropped.
        self.network.iter().for_each(|network| match lost {
            Lost::None => network.end_process(),
            _ => network.power_off(),
        });
        let tasks = self.tasks.lock().abort();
        self.disk.crash_losing(lost);
        let adopted = self.process.end();
        // Each task ends when the runtime polls it next. Later tasks are ignored, because they may run for
        // ever.
        while !tasks.iter().all(AbortHandle::is_finished) || !self.process.have_ended(&adopted) {
            tokio::task::yield_now().await;
        }
    }

    fn now_ms(&self) -> u64 {
        millis(self.now())
    }

    /// Sets the build id of the release on this machine, a number above zero. A saga pauses if a replay by the same
    /// release requests steps that differ from the recorded steps. By default each start counts as a new release.
    pub fn set_build_id(&self, id: u64) {
        self.build_id.store(id, Ordering::Relaxed);
    }
}

impl Host for VirtualHost {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.power_on();
        self.disk.trace().note(format_args!("spawn {name}"));
        // Without the lock, because a stopped runtime drops the task at once.
        let handle = self.runtime.spawn(self.process.wrap(task));
        self.tasks.lock().add(name, handle.abort_handle());
        Task::new(TokioTask { name, handle })
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.spawn(name, task)
    }

    fn adopt(&self, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        self.process.adopt(task)
    }

    fn now(&self) -> Duration {
        self.tokio.now()
    }

    fn wall_ms(&self) -> u64 {
        // The base has wrapped if the wall clock was set to less than the uptime.
        self.wall_base_ms.load(Ordering::Relaxed).wrapping_add(self.now_ms())
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.tokio.sleep(duration)
    }

    fn random(&self) -> u64 {
        self.random.lock().u64(..)
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        match &self.network {
            None => self.tokio.listen(address),
            Some(network) => {
                self.power_on();
                Box::pin(network.listen(address))
            }
        }
    }

    fn resolve(&self, address: &str) -> BoxFuture<'static, io::Result<Vec<String>>> {
        match &self.network {
            // `connect` resolves it, because virtual time does not wait for lookups.
            None => Box::pin(std::future::ready(Ok(vec![address.to_owned()]))),
            Some(network) => Box::pin(network.resolve(address)),
        }
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Connection>> {
        match &self.network {
            None => self.tokio.connect(address),
            Some(network) => {
                self.power_on();
                Box::pin(network.connect(address))
            }
        }
    }

    fn build_id(&self) -> Option<u64> {
        Some(self.build_id.load(Ordering::Relaxed)).filter(|id| *id != 0)
    }

    fn files(&self) -> Arc<dyn Files> {
        Arc::new(self.disk.clone())
    }
}

impl fmt::Debug for VirtualHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VirtualHost")
            .field("seed", &self.seed)
            .field("now", &self.now())
            .field("wall", &self.wall().to_string())
            .finish_non_exhaustive()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
