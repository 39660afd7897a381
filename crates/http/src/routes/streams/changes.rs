use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, Task, timeout};
use catga_runtime::Node;
use catga_vocabulary::{Offset, Position};
use parking_lot::Mutex;
use tokio::sync::watch;

/// Limits how often a live query runs.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// How often the live queries of a node with imports run although its own journal has not changed.
const REMOTE_INTERVAL: Duration = Duration::from_secs(1);

/// How long the commits of other tenants wait for a live query whose last run has changed nothing.
const FOREIGN_INTERVAL: Duration = Duration::from_secs(5);

/// Notifies the live queries of each tenant of the changes that may concern it.
type TenantSenders = Arc<Mutex<BTreeMap<Arc<str>, watch::Sender<()>>>>;

/// Notifies the live queries of a server when the journal, a projection or a table has advanced.
///
/// It does not track which views a query reads: a handler may read them through other services, tasks or the history,
/// and a missed one would leave a client with an old reply forever. For the same reason it notifies all queries each
/// [`REMOTE_INTERVAL`] if the node has imports. Any handler may then ask another shard or application, whose changes
/// this node does not see. And the commits of another tenant only [wait](FOREIGN_INTERVAL), and are never ignored.
pub(crate) struct ChangeNotifier {
    node: Node,
    /// The sum of all offsets and of the elapsed remote intervals, which grows with each change.
    progress: watch::Sender<u64>,
    tenants: TenantSenders,
    sampler: Mutex<Task>,
}

/// The changes for which one live query waits.
pub(crate) struct Changes {
    all: watch::Receiver<u64>,
    /// Those that may concern its tenant, if it has one.
    own: Option<watch::Receiver<()>>,
}

impl Changes {
    /// Waits for a change. For a query that `is_idle`, the commits of other tenants count only after a while.
    pub(crate) async fn next(&mut self, host: &dyn Host, is_idle: bool) {
        if is_idle && let Some(own) = &mut self.own {
            let _ = timeout(host, FOREIGN_INTERVAL, own.changed()).await;
        }
        self.all.changed().await.expect("the endpoint holds the sender");
        if let Some(own) = &mut self.own {
            own.mark_unchanged();
        }
    }
}

/// The commits that some view has not folded yet, so that its progress may still change replies.
#[derive(Default)]
struct Unfolded {
    /// The tenants are known for the commits up to this offset.
    read_upto: Offset,
    /// No commit that may concern all tenants is after this offset.
    shared: Option<Offset>,
    /// The same for the commits of each tenant.
    of_tenants: BTreeMap<Arc<str>, Offset>,
}

impl Unfolded {
    async fn read(&mut self, node: &Node, upto: Offset, has_tenants: bool) {
        if upto == self.read_upto {
            return;
        }
        let active =
            if has_tenants { node.tenants().active(self.read_upto, upto).await } else { None };
        match active {
            Some(active) => self.of_tenants.extend(active.into_iter().map(|tenant| (tenant, upto))),
            None => self.shared = Some(upto),
        }
        self.read_upto = upto;
    }

    /// Notifies the tenants of the commits, and forgets the commits up to `folded`. Without any commit, the change has
    /// another cause, which may concern all.
    fn notify(&mut self, senders: &TenantSenders, folded: Offset, concerns_all: bool) {
        let concerns_all = concerns_all || self.shared.is_some() || self.of_tenants.is_empty();
        for (tenant, sender) in senders.lock().iter() {
            if concerns_all || self.of_tenants.contains_key(tenant) {
                sender.send_replace(());
            }
        }
        self.shared = self.shared.filter(|offset| *offset > folded);
        self.of_tenants.retain(|_, offset| *offset > folded);
    }
}

impl ChangeNotifier {
    pub(crate) fn start(node: &Node) -> Arc<Self> {
        let progress = watch::Sender::new(0);
        let tenants = TenantSenders::default();
        // The task is aborted with the routes.
        let sampling = sample(node.clone(), progress.clone(), Arc::clone(&tenants));
        let sampler = node.host().spawn("live changes", Box::pin(sampling));
        Arc::new(Self { node: node.clone(), progress, tenants, sampler: Mutex::new(sampler) })
    }

    /// Subscribes to changes. The receiver sees every change that a query run after this call could miss.
    pub(crate) fn subscribe(&self, tenant: Option<Arc<str>>) -> Changes {
        let all = self.progress.subscribe();
        let own = tenant.map(|tenant| self.tenants.lock().entry(tenant).or_default().subscribe());
        Changes { all, own }
    }

    /// Waits a bounded time until all views reach `seen`. A query itself waits only for the views of its own service.
    pub(crate) async fn reach(&self, seen: Position) {
        let node = &self.node;
        let mut changes = self.progress.subscribe();
        let is_behind = || {
            let views = node.projections().into_iter().filter(|view| view.quarantined.is_none());
            let mut positions = views.map(|view| view.position).chain([node.position()]);
            positions.any(|at| at.incarnation == seen.incarnation && at.offset < seen.offset)
        };
        let reached = async { while is_behind() && changes.changed().await.is_ok() {} };
        let _ = timeout(&**node.host(), node.limits().visible_wait, reached).await;
    }
}

impl Drop for ChangeNotifier {
    fn drop(&mut self) {
        self.sampler.get_mut().abort();
    }
}

async fn sample(node: Node, progress: watch::Sender<u64>, tenants: TenantSenders) {
    let has_imports = node.exports().has_imports();
    let mut unfolded = Unfolded::default();
    while node.is_running() {
        node.host().sleep(SAMPLE_INTERVAL).await;
        tenants.lock().retain(|_, sender| !sender.is_closed());
        if progress.receiver_count() == 0 {
            continue;
        }
        let views = node.projections();
        let applied = node.position().offset;
        let mut sum = applied.0;
        let mut folded = applied;
        for view in views {
            sum = sum.wrapping_add(view.position.offset.0 + u64::from(view.quarantined.is_some()));
            if view.quarantined.is_none() {
                folded = folded.min(view.position.offset);
            }
        }
        if has_imports {
            let intervals = node.host().now().as_millis() / REMOTE_INTERVAL.as_millis();
            sum = sum.wrapping_add(intervals as u64);
        }
        let has_tenants = !tenants.lock().is_empty();
        unfolded.read(&node, applied, has_tenants).await;
        if *progress.borrow() != sum {
            // A query that its tenant's sender has woken then waits for this one.
            unfolded.notify(&tenants, folded, has_imports);
            progress.send_replace(sum);
        }
    }
    // The queries run once more, and report that the node has stopped.
    unfolded.notify(&tenants, Offset::ZERO, true);
    progress.send_modify(|_| ());
}
