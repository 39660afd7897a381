//! Keeps a node on NATS from beginning a second journal when it lacks the settings of its peers.

use catga_host::Host;
use catga_nats_adapter::StoreMarker;
use catga_tape::{StoreError, has_journal};
use catga_vocabulary::{Fault, FaultCode};

use super::connect::Stores;
use super::{JournalStore, Kind, Servers};

/// A marker that does not name the store of this node yet.
pub(super) struct StaleMarker {
    marker: StoreMarker,
    store: &'static str,
}

impl StaleMarker {
    /// Reads the marker. Fails if the node would begin a journal while the marker in JetStream names another store.
    pub(super) async fn find(
        servers: &Servers,
        host: &dyn Host,
        stores: &Stores,
        app: &str,
    ) -> Result<Option<Self>, Fault> {
        let (Kind::Nats(nats), Some(connection)) = (&servers.kind, &stores.nats) else {
            return Ok(None);
        };
        let marker = connection.marker(app)?;
        let store = name_of(&nats.journal);
        let is_jetstream = matches!(nats.journal, JournalStore::JetStream);
        // Only a journal in JetStream waits for JetStream.
        let marked = if is_jetstream {
            servers.retry(host, || marker.read()).await
        } else if connection.has_jetstream() {
            marker.read().await
        } else {
            return Ok(None);
        };
        match marked {
            Ok(Some(other)) if other != store => {
                // A restore may have moved the journal here.
                if !servers.retry(host, || has_journal(host, &*stores.journal)).await? {
                    let message = format!(
                        "the application `{app}` has its journal in {other}, and this node would begin another in {}: \
                         set Journal__In={other} and the connection to that store. If this node is a copy, give it \
                         its own NATS. To begin without the commands of that journal, as after a refused first start, \
                         delete the stream {} in NATS",
                        stores.journal,
                        marker.stream()
                    );
                    return Err(Fault::new(FaultCode::LogUnavailable, message));
                }
                Ok(Some(Self { marker, store }))
            }
            // Each node can see a journal in JetStream, so that needs no marker.
            Ok(marked) => Ok((marked.is_none() && !is_jetstream).then_some(Self { marker, store })),
            Err(error @ StoreError::Unavailable(_)) if is_jetstream => Err(error.into()),
            Err(error) => {
                tracing::info!(%error, "cannot read in JetStream which store has the journal");
                Ok(None)
            }
        }
    }

    /// Writes the marker. The journal must be open, so that a start with wrong settings leaves no marker.
    pub(super) async fn update(self) {
        if let Err(error) = self.marker.write(self.store).await {
            tracing::warn!(%error, "cannot note in JetStream which store has the journal; the next start tries again");
        }
    }
}

/// The value of `Journal__In`. Markers store it.
fn name_of(store: &JournalStore) -> &'static str {
    match store {
        JournalStore::JetStream => "jetstream",
        #[cfg(feature = "redis")]
        JournalStore::Redis(_) => "redis",
        #[cfg(feature = "postgres")]
        JournalStore::Postgres(_) => "postgres",
        #[cfg(feature = "mongodb")]
        JournalStore::Mongo(_) => "mongodb",
    }
}
