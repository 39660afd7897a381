//! Starts a node.
//!
//! 1. The node checks its name. If two processes with one name start together, both may fail.
//! 2. It reads the genesis record from the pointer, since a cut may remove it from the tape.
//! 3. If there is no pointer, it sets one that is marked incomplete. Any node then creates the tape and completes the
//!    pointer. So concurrent starts leave one tape, and a tape that is missing later is known to be lost. A node
//!    creates no journal if its directory or a peer has one, nor without the permission of its founding gate.
//! 4. It verifies its checkpoint's bookmark. A bookmark is durable before its checkpoint begins.
//! 5. It verifies its applied point. That place is synced before a view is. If the store may lose records in a
//!    failover, it is also synced before each write of a cursor or a table.
//! 6. It applies the rest of the tape.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_engine::MAX_ENTRY_BYTES;
use catga_host::{BoxFuture, Host, timeout};
use catga_journal::failpoints::Failpoint;
use catga_journal::{Journal, Replica, Survives};
use catga_vocabulary::Fault;
use futures_util::future::{join_all, maybe_done};

use crate::format::genesis::{Genesis, PointerValue};
use crate::incarnation::Setup;
use crate::peers::heartbeats::{self, DISCOVER_WITHIN};
use crate::peers::server::PeerServer;
use crate::peers::wire::PeerStatus;
use crate::refill::refill;
use crate::shared::{Receivers, TapeShared};
use crate::stored_checkpoint::load::load_checkpoint;
use crate::tasks::on_thread;
use crate::{
    Address, CallError, CheckpointKeeper, Courier, DataDir, Options, Peers, Store, TapeLog, faults,
};

/// The smallest record or message limit that leaves room for a body.
pub(crate) const LIMIT_BYTES_MIN: usize = 1024;

const NAME_BYTES_MAX: usize = 512;

/// Timeouts are multiplied and added to the time, which must not overflow.
const TIMING_MAX: Duration = Duration::from_secs(60 * 60);

/// The most entries that a replica has in flight. More would only make them smaller.
const APPENDS_IN_FLIGHT_MAX: usize = 4;

/// A running node.
#[derive(Debug)]
#[non_exhaustive]
pub struct TapeNode {
    /// The journal, with access to its log.
    pub replica: Arc<Replica<TapeLog>>,
    /// The same journal. A program that converts `replica` itself compiles all of its code again.
    pub journal: Arc<dyn Journal>,
    /// The other nodes.
    pub peers: Peers,
    /// The data directory, if the options name one.
    pub dir: Option<DataDir>,
    /// Some with [`Options::keeps_checkpoint_in_store`].
    pub checkpoint_keeper: Option<CheckpointKeeper>,
    /// How often the node has begun to read the tape: at its start, and after each failure of the store.
    pub attachments: Arc<catga_journal::Watermark>,
    /// Once this is set, the node reads the settings of the store at each attachment, and waits while a record would
    /// survive less.
    pub survives_min: Arc<OnceLock<Survives>>,
}

/// Opens the journal of an application in `store`, or creates it, and returns once this node has
/// applied all of it. [`Journal::shutdown`] closes the courier and releases the data directory.
///
/// # Errors
/// - Another process runs under the node's name.
/// - The data directory is in use, or belongs to another node, application or incarnation.
/// - The store has lost records that the node has applied, or a newer build has written them.
/// - The tape was cut beyond the state in the data directory, and the store neither survives a failover nor
///   [keeps a checkpoint](Options::keeps_checkpoint_in_store).
/// - The start made no progress for [`Options::start_wait`].
///
/// The courier is closed then.
///
/// # Cancel safety
/// Dropping the future stops the node, without closing the courier.
pub fn open(
    host: Arc<dyn Host>,
    store: Arc<dyn Store>,
    courier: Arc<dyn Courier>,
    options: Options,
) -> BoxFuture<'static, Result<TapeNode, Fault>> {
    Box::pin(async move {
        let (shared, receivers) =
            TapeShared::new(Arc::clone(&host), store, Arc::clone(&courier), options);
        // Reading the last checkpoint may take long.
        let opened = on_thread(&*host, "open", open_here(shared, receivers)).await;
        if opened.is_err() {
            courier.close().await;
        }
        opened
    })
}

async fn open_here(shared: Arc<TapeShared>, receivers: Receivers) -> Result<TapeNode, Fault> {
    let options = &shared.options;
    let dir = match &options.data_dir {
        Some(path) => Some(DataDir::open(&*shared.host, path, options).await?),
        None => None,
    };
    let opened = async {
        dir.iter().try_for_each(DataDir::check_no_lost_entries)?;
        Box::pin(join(&shared, dir.as_ref())).await?;
        let mut had_checkpoint = false;
        if let Some(dir) = &dir {
            had_checkpoint = dir.has_checkpoint()?;
            Box::pin(load_checkpoint(&shared, dir)).await?;
            Box::pin(refill(&shared, dir)).await?;
        }
        let genesis = shared.genesis();
        let mut replica = options.replica.clone().with_incarnation(genesis.incarnation);
        replica.limits = genesis.limits;
        let writes = shared.tape().properties().writes_in_flight_max;
        replica.appends_in_flight_max = writes.clamp(1, APPENDS_IN_FLIGHT_MAX);
        replica.disk =
            dir.as_ref().map(|dir| dir.disk(options).with_segment_bytes(genesis.segment_bytes));
        let start = |applier| {
            let shared = Arc::clone(&shared);
            TapeLog::start(shared, receivers, Box::new(applier), dir.clone(), had_checkpoint)
        };
        Box::pin(Replica::open(Arc::clone(&shared.host), replica, start)).await
    };
    // Release the lock, so that the node can restart at once.
    let replica = opened.await.inspect_err(|_| dir.iter().for_each(DataDir::release))?;
    let journal = Arc::clone(&replica) as Arc<dyn Journal>;
    let peers = replica.log().peers();
    let checkpoint_keeper = CheckpointKeeper::of(&shared);
    Ok(TapeNode {
        replica,
        journal,
        peers,
        dir,
        checkpoint_keeper,
        attachments: Arc::clone(&shared.attachments),
        survives_min: Arc::clone(&shared.survives_min),
    })
}

/// Checks that the node's name is free, and opens the tape of the current incarnation.
pub(crate) async fn join(shared: &Arc<TapeShared>, dir: Option<&DataDir>) -> Result<(), Fault> {
    check_options(shared)?;
    let TapeShared { host, store, courier, options, .. } = &**shared;
    let setup = Setup { host: &**host, store: &**store, options };
    let server = Arc::new(PeerServer(Arc::downgrade(shared)));
    setup.retry(|| courier.serve(Arc::clone(&server) as _)).await?;
    let others = Box::pin(find_others(shared)).await?;
    let genesis = Box::pin(find_genesis(setup, dir, &others)).await?;
    let tape = setup.open_tape(&genesis).await?;
    if tape.properties().record_bytes_max < LIMIT_BYTES_MIN {
        let why = format!("{store} must take records of {LIMIT_BYTES_MIN} bytes: raise its limit");
        return Err(faults::unavailable(why));
    }
    if Failpoint::BirthOnlyOnTape.is_active() && tape.ends().await?.first > 1 {
        return Err(faults::other_genesis(&**store));
    }
    if let Some(dir) = dir.filter(|dir| dir.identity.is_none()) {
        dir.save_identity(options, &genesis, false).await?;
    }
    shared.journal.get_or_init(|| (genesis, tape));
    shared.view().progress_at = host.now();
    Ok(())
}

fn check_options(shared: &TapeShared) -> Result<(), Fault> {
    let options = &shared.options;
    let name = shared.name();
    let why = if *name != options.replica.node {
        format!("the courier belongs to {name}, and the options name {}", options.replica.node)
    } else if name.as_str().len() > NAME_BYTES_MAX {
        format!("the name of a node has at most {NAME_BYTES_MAX} bytes")
    } else if options.entry_bytes_max > MAX_ENTRY_BYTES {
        format!("entry_bytes_max is at most {MAX_ENTRY_BYTES}")
    } else if options.timing.heartbeat_interval.is_zero()
        || options.timing.check_interval.is_zero()
        || options.timing.election_timeout < options.timing.heartbeat_interval
    {
        "the intervals must be above zero, and the election timeout at least a heartbeat".to_owned()
    } else if options.timing.longest() > TIMING_MAX {
        format!("the timeouts of a running node are at most {TIMING_MAX:?}")
    } else if shared.courier.message_bytes_max() < LIMIT_BYTES_MIN {
        format!("the messages between nodes must hold {LIMIT_BYTES_MIN} bytes: raise their limit")
    } else if options.keeps_checkpoint_in_store && shared.store.checkpoint_table(0).is_none() {
        format!(
            "`journal.checkpoint_in_database` needs a journal in PostgreSQL, and this one is in {}: \
             remove the setting, or use `journal.cut_log`",
            shared.store
        )
    } else if options.keeps_checkpoint_in_store && options.data_dir.is_none() {
        "`journal.checkpoint_in_database` needs a data directory: set one, which may be empty at each \
         start"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(Fault::invalid(why))
}

/// Returns the processes that respond. Fails if one has this node's name.
async fn find_others(shared: &TapeShared) -> Result<Vec<(Address, PeerStatus)>, Fault> {
    let found = shared.courier.discover(DISCOVER_WITHIN).await;
    let within = shared.options.timing.election_timeout * 2;
    let asks = found.iter().map(|address| heartbeats::ask(shared, address, within));
    let statuses = join_all(asks).await;
    let own = shared.address();
    let mut others = Vec::new();
    for (address, status) in found.into_iter().zip(statuses) {
        shared.members.lock().add(&address, shared.host.now());
        if address.name == own.name && matches!(status, Ok(_) | Err(CallError::SameName)) {
            let name = &own.name;
            let why = format!(
                "{name} runs already. If this process is a copy, as for a rehearsal or staging, leave that node \
                 running, and give the copy servers of its own, NATS too. Otherwise set NODE_ID to another name, or \
                 stop that node"
            );
            return Err(faults::unavailable(why));
        }
        others.extend(status.ok().map(|status| (address, status)));
    }
    Ok(others)
}

/// Reads the pointer. The first node sets it, and any node creates the tape that it names.
async fn find_genesis(
    setup: Setup<'_>,
    dir: Option<&DataDir>,
    others: &[(Address, PeerStatus)],
) -> Result<Genesis, Fault> {
    let store = setup.store;
    let known =
        dir.and_then(|dir| Some((dir.path().display(), dir.identity.as_ref()?.incarnation)));
    let running = others.iter().find(|(_, status)| status.incarnation.is_some());
    let gate = setup.options.founding_gate.as_ref();
    let mut permission = gate.map(|gate| maybe_done(gate.permission()));
    loop {
        let (revision, pointer) = setup.pointer().await?;
        let pointer = match (pointer, &known, running) {
            (Some(pointer), Some((dir, own)), _) if pointer.genesis.incarnation != *own => {
                let current = pointer.genesis.incarnation;
                return Err(faults::unavailable(format!(
                    "the data directory {dir} belongs to the incarnation {own:016x} of the journal, \
                     and {store} has {current:016x}: check the address of the server. If the server has lost \
                     its data, keep {dir}, which may be the only copy, and save it with `backup --stopped`. \
                     Only after a restore, or if you have recreated the database on purpose, move {dir} away \
                     and start this node with an empty directory"
                )));
            }
            (Some(pointer), ..) if pointer.has_tape => return Ok(pointer.genesis),
            (Some(PointerValue { genesis, .. }), ..) => {
                setup.create_tape(&genesis).await?;
                PointerValue { genesis, has_tape: true }
            }
            (None, Some((dir, _)), _) => {
                return Err(faults::unavailable(format!(
                    "{store} has no journal, but the data directory {dir} has the data of one: check the \
                     address of the server. If the server has lost its data, keep {dir}, which may be the only \
                     copy: bring the server's data back, or run `backup --stopped {dir} --into BACKUP_DIR` and \
                     then `restore`. If you have recreated the database on purpose, as in development, and need \
                     none of its former data, delete {dir}"
                )));
            }
            (None, _, Some((other, _))) => {
                return Err(faults::unavailable(format!(
                    "{store} has no journal, but node {} is running with a journal: check the address of the \
                     server; if it has lost its data, bring that back or restore a backup. If you have recreated \
                     the database on purpose, stop that node first",
                    other.name
                )));
            }
            (None, None, None) => {
                // The pointer is read again meanwhile, since the server's data may come back, or a restore may set it.
                let interval = setup.options.timing.check_interval;
                if let Some(permission) = &mut permission
                    && timeout(setup.host, interval, permission).await.is_err()
                {
                    continue;
                }
                PointerValue { genesis: setup.new_genesis(), has_tape: false }
            }
        };
        setup.swap(revision, &pointer).await?;
    }
}
