use std::sync::{Arc, OnceLock};

use catga_host::BoxFuture;
use catga_journal::{Survives, Watermark};
use catga_runtime::JournalServer;
use catga_tape::{Store, TapeNode};
use catga_vocabulary::{Fault, FaultCode};

/// Lets the runtime notice that the store of its tape has gone back, and set the durability that the store must keep.
#[derive(Debug)]
pub(super) struct TapeServer {
    store: Arc<dyn Store>,
    incarnation: u64,
    attachments: Arc<Watermark>,
    survives_min: Arc<OnceLock<Survives>>,
}

impl TapeServer {
    pub(super) fn new(store: &Arc<dyn Store>, node: &TapeNode) -> Self {
        let incarnation = node.journal.incarnation();
        Self {
            store: Arc::clone(store),
            incarnation,
            attachments: Arc::clone(&node.attachments),
            survives_min: Arc::clone(&node.survives_min),
        }
    }
}

impl JournalServer for TapeServer {
    fn fingerprint(&self) -> BoxFuture<'_, Result<Option<String>, Fault>> {
        Box::pin(async {
            let found = self.store.fingerprint(self.incarnation).await;
            found.map_err(|error| Fault::new(FaultCode::LogUnavailable, error.to_string()))
        })
    }

    fn connections(&self) -> &Watermark {
        &self.attachments
    }

    fn require(&self, survives: Survives) {
        self.survives_min.get_or_init(|| survives);
    }
}
