use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mongodb::ServerType;
use mongodb::error::{Error, ErrorKind};
use mongodb::event::EventHandler;
use mongodb::event::sdam::{SdamEvent, TopologyDescription};
use mongodb::options::ServerAddress;
use parking_lot::Mutex;

/// What the driver knows about the members of the replica set.
#[derive(Default)]
pub(crate) struct Topology {
    /// How often the driver has lost its primary.
    losses: AtomicU64,
    /// The number of the latest client.
    clients: AtomicU64,
    latest: Mutex<Option<TopologyDescription>>,
    last_set: Mutex<Option<ReplicaSet>>,
}

/// A replica set, as its primary has described it.
#[derive(Clone)]
pub(crate) struct ReplicaSet {
    pub(crate) name: String,
    pub(crate) members: Vec<ServerAddress>,
}

impl Topology {
    /// Returns the handler by which a new client updates this. Former clients are ignored from now on.
    pub(crate) fn handler(self: &Arc<Self>) -> EventHandler<SdamEvent> {
        let this = self.clone();
        let client = self.clients.fetch_add(1, Ordering::Relaxed) + 1;
        self.losses.fetch_add(u64::from(client > 1), Ordering::Relaxed);
        EventHandler::callback(move |event| {
            let SdamEvent::TopologyDescriptionChanged(change) = event else { return };
            if this.clients.load(Ordering::Relaxed) != client {
                return;
            }
            let before = primary(&change.previous_description);
            if before.is_some() && before != primary(&change.new_description) {
                this.losses.fetch_add(1, Ordering::Relaxed);
            }
            let latest = change.new_description;
            if let (Some(_), Some(name)) = (primary(&latest), latest.set_name()) {
                let members = latest.servers().into_keys().cloned().collect();
                *this.last_set.lock() = Some(ReplicaSet { name: name.clone(), members });
            }
            *this.latest.lock() = Some(latest);
        })
    }

    /// Ignores the present client from now on. When it is dropped, it reports that the set has no servers.
    pub(crate) fn ignore_client(&self) {
        self.clients.fetch_add(1, Ordering::Relaxed);
    }

    /// The replica set when it last had a primary, unless all its servers have left it since.
    pub(crate) fn last_set(&self) -> Option<ReplicaSet> {
        if self.members().is_empty() {
            self.last_set.lock().take();
        }
        self.last_set.lock().clone()
    }

    /// A number that changes whenever the primary fails, restarts or steps down.
    pub(crate) fn epoch(&self) -> u64 {
        self.losses.load(Ordering::Relaxed)
    }

    /// Says for each member why it takes no writes. The driver has dropped those of other replica sets.
    pub(crate) fn members(&self) -> Vec<String> {
        let latest = self.latest.lock();
        let servers = latest.iter().flat_map(TopologyDescription::servers);
        let mut members = Vec::from_iter(servers.map(|(address, server)| {
            let state = match (server.error(), server.server_type()) {
                (Some(error), _) => &reason(error),
                (_, ServerType::RsGhost) => {
                    "it is in no replica set yet: run `rs.initiate()`, or `rs.reconfig` if its address has changed"
                }
                (_, ServerType::Unknown) => "no answer",
                _ => "not the primary",
            };
            format!("{address}: {state}")
        }));
        members.sort();
        members
    }
}

fn primary(topology: &TopologyDescription) -> Option<String> {
    let mut servers = topology.servers().into_iter();
    let primary = servers.find(|(_, server)| server.server_type() == ServerType::RsPrimary);
    primary.map(|(address, _)| address.to_string())
}

/// The text of `error`, without the driver's labels and the bytes of the answer.
pub(crate) fn reason(error: &Error) -> String {
    match &*error.kind {
        ErrorKind::Io(error) => crate::tls::with_advice(error.to_string()),
        kind => kind.to_string(),
    }
}
