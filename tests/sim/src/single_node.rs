use std::sync::Arc;

use catga::Wiring;
use catga::backend::{Backend, Parts};
use catga::errors::StartError;
use catga::prelude::*;
use catga_host::Host;
use catga_journal::Replica;
use catga_raft::{DataOptions, SingleNode, SingleNodeLog, open_single_node};
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

use crate::busy_stream::BusyStream;
use crate::faulty_service::{FaultyService, Observations};
use crate::order_service;
use crate::tuning::Tuning;

const DATA: &str = "/data/node1";

pub(crate) const NAME: &str = "node1";

/// The journal of a node, for direct access.
pub(crate) type JournalHandle = Arc<Replica<SingleNodeLog>>;

/// Starts the order service on the machine's current disk.
pub(crate) async fn start(
    host: Arc<dyn Host>,
    tuning: &Tuning,
    observations: &Arc<Observations>,
) -> Result<(Node, JournalHandle), StartError> {
    let opened = Arc::default();
    let backend = ObservedSingleNode { tuning: tuning.clone(), opened: Arc::clone(&opened) };
    let limits = tuning.limits();
    let node = order_service::add(Catga::builder())
        .name(NAME)
        .host(host)
        .limits(limits)
        .service(faulty_service(observations, NAME))
        .service(|wiring| BusyStream { guard: wiring.projection() })
        .backend(backend)
        .start()
        .await?;
    let handle = opened.lock().take();
    Ok((node, handle.expect("a started node has opened its journal")))
}

/// Returns the constructor of the faulty service for the node called `name`.
pub(crate) fn faulty_service(
    observations: &Arc<Observations>,
    name: &str,
) -> impl FnOnce(&mut Wiring) -> FaultyService + Send + 'static {
    let (observations, node) = (Arc::clone(observations), name.to_owned());
    move |wiring| FaultyService {
        observations,
        node,
        sound: wiring.projection(),
        brittle: wiring.projection(),
    }
}

/// Opens a single node on disk and keeps a handle of its journal.
#[derive(Debug)]
struct ObservedSingleNode {
    tuning: Tuning,
    opened: Arc<Mutex<Option<JournalHandle>>>,
}

impl Backend for ObservedSingleNode {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let tuning = self.tuning;
        let mut options = DataOptions::new(node, DATA);
        options.storage.segment_bytes = tuning.segment_bytes;
        options.pace.bytes = tuning.checkpoint_bytes;
        options.pace.interval = tuning.checkpoint_interval;
        options.pace.log_kept_bytes = tuning.log_kept_bytes;
        options.replica.limits = tuning.engine_limits();
        options.replica.batch_effects_max = tuning.batch_effects_max;
        options.replica.appends_in_flight_max = tuning.appends_in_flight_max;
        let SingleNode { replica, journal, dir, .. } = open_single_node(host, options).await?;
        *self.opened.lock() = Some(replica);
        let parts = Parts::new(journal).with_views(dir.files(), dir.views());
        Ok(parts.with_cursors(dir.files(), dir.subscribers()))
    }
}
