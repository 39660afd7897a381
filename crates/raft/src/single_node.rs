//! A single node without peers, on a data directory.
//!
//! [`open_single_node`] returns a journal on a [`SingleNodeLog`], which passes its entries to the [`committer`].

mod committer;
mod log;

use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Host, timeout};
use catga_journal::{Journal, Replica};
use catga_vocabulary::{Fault, FaultCode};

pub use self::committer::SingleNodeError;
pub use self::log::SingleNodeLog;
use crate::storage::open::{open_journal, run_on_thread};
use crate::{
    BootstrapError, DataDir, DataOptions, FoundingGate, InitialMembership, Node, Options, Peer,
};

/// How long a start may take until the node leads and has applied its log: many times the replay
/// time after a checkpoint. The first entry of its term may wait for disk space.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The journal of a single node, and its directory.
#[derive(Debug)]
#[non_exhaustive]
pub struct SingleNode {
    /// The journal with its log.
    pub replica: Arc<Replica<SingleNodeLog>>,
    /// `replica` as a trait object. Converting it in the application would compile all of the journal's code again.
    pub journal: Arc<dyn Journal>,
    /// The data directory.
    pub dir: DataDir,
}

/// Opens the journal of a single node. It writes the same files as a Raft cluster of one voter, so
/// other nodes can join once it is restarted as a [`Member`](crate::Member).
///
/// When this returns, the node leads and has applied all acknowledged entries.
///
/// # Errors
/// When the directory cannot be used; it is unchanged then.
///
/// # Cancel safety
/// Dropping the future stops the node.
pub fn open_single_node(
    host: Arc<dyn Host>,
    options: DataOptions,
) -> BoxFuture<'static, Result<SingleNode, Fault>> {
    // Boxed, so that it is compiled once here instead of in each application.
    Box::pin(async move { run_on_thread(&host.clone(), open_on_this_thread(host, options)).await })
}

/// As [`open_single_node`], but a new journal waits for the permission of `gate`, without a timeout. The directory is
/// locked meanwhile.
///
/// # Errors
/// As for [`open_single_node`].
///
/// # Cancel safety
/// Dropping the future stops the node.
pub fn open_single_node_with_gate(
    host: Arc<dyn Host>,
    options: DataOptions,
    gate: Option<&dyn FoundingGate>,
) -> BoxFuture<'_, Result<SingleNode, Fault>> {
    let Some(gate) = gate else { return open_single_node(host, options) };
    Box::pin(async move {
        let dir = run_on_thread(&host, open_dir(Arc::clone(&host), options.clone())).await?;
        // Not on the thread that opens the journal, which would keep the lock after a cancelled start.
        if is_new(&dir)? {
            gate.permission().await;
        }
        let opening = Box::pin(open_in(Arc::clone(&host), options, dir));
        run_on_thread(&host, opening).await
    })
}

/// True if a start on `dir` would found a journal. The start reports an initial membership that cannot be read.
fn is_new(dir: &DataDir) -> Result<bool, Fault> {
    let initial = InitialMembership::read(&*dir.files(), &dir.initial_membership());
    Ok(matches!(initial, Ok(None)) && !dir.has_log()?)
}

async fn open_dir(host: Arc<dyn Host>, options: DataOptions) -> Result<DataDir, Fault> {
    Ok(DataDir::open(&host, &options.dir, &options.replica.node).await?)
}

async fn open_on_this_thread(
    host: Arc<dyn Host>,
    options: DataOptions,
) -> Result<SingleNode, Fault> {
    let dir = DataDir::open(&host, &options.dir, &options.replica.node).await?;
    Box::pin(open_in(host, options, dir)).await
}

async fn open_in(
    host: Arc<dyn Host>,
    mut options: DataOptions,
    dir: DataDir,
) -> Result<SingleNode, Fault> {
    let identity = dir.identity();
    let me = Peer { name: identity.name.clone(), id: identity.id, store: identity.store };
    let initial = InitialMembership::read(&*dir.files(), &dir.initial_membership())
        .map_err(BootstrapError::from);
    let incarnation = match initial.inspect_err(|_| dir.release())? {
        // A replacement of the first member has the same name, but another id and an empty log.
        Some(initial) if initial.members.len() > 1 || !initial.is_initialized_by(&me) => {
            let names: Vec<_> = initial.members.keys().map(ToString::to_string).collect();
            dir.release();
            return Err(belongs_to_cluster(&dir, &names.join(", ")));
        }
        Some(initial) => initial.incarnation,
        None => identity.incarnation,
    };
    // Only peers read entries after they are applied.
    options.storage.cached_bytes = 0;
    let node = Node::new(identity.name.clone(), "", identity.store);
    let own_host = Arc::clone(&host);
    let own_dir = dir.clone();
    let id = identity.id;
    let opened = open_journal(&host, &dir, options, incarnation, None, |store, applier| {
        Box::pin(async move {
            let start = SingleNodeLog::open(&own_host, Options::new(id, 0), node, store, applier);
            match timeout(&*own_host, START_TIMEOUT, start).await {
                Ok(Ok(log)) => Ok(log),
                Ok(Err(SingleNodeError::OtherVoters(voters))) => {
                    Err(belongs_to_cluster(&own_dir, &format!("{voters} voters")))
                }
                Ok(Err(SingleNodeError::Failed(fault))) => Err(fault),
                Err(_) => {
                    let why =
                        format!("the node did not lead and apply its log within {START_TIMEOUT:?}");
                    Err(Fault::new(FaultCode::LogUnavailable, why))
                }
            }
        })
    });
    let replica = opened.await?;
    Ok(SingleNode { journal: Arc::clone(&replica) as Arc<dyn Journal>, replica, dir })
}

fn belongs_to_cluster(dir: &DataDir, members: &str) -> Fault {
    let message = format!(
        "the data directory {} is that of a node in a cluster of {members}: start the node as a \
         member of that cluster, or give this process its own directory",
        dir.path().display(),
    );
    Fault::new(FaultCode::LogUnavailable, message)
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::NodeName;

    use super::*;
    use crate::StoreId;

    #[test]
    fn node_that_replaces_the_first_member_does_not_start_alone() {
        catga_virtual_host::run(1, async |machine| {
            let host = machine as Arc<dyn Host>;
            let name = NodeName::new("a");
            let dir = DataDir::open(&host, "/data".as_ref(), &name).await.expect("a new directory");
            let first = Peer { name: name.clone(), id: 1, store: StoreId(1) };
            let adopted = InitialMembership::single("shop", 7, &first, "a:5001", 1);
            adopted.write(&*dir.files(), &dir.initial_membership()).await.expect("written");
            dir.release();
            let opened = open_single_node(host, DataOptions::new(name, "/data")).await;
            let fault = opened.expect_err("its journal is elsewhere");
            assert!(fault.message().contains("a node in a cluster of a"), "{fault}");
        });
    }
}
