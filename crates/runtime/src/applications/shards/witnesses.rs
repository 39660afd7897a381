//! Keeps a shard from serving on an empty journal that has replaced its real one.
//!
//! A *witness* is another shard, which remembers the journal that this shard had. A start asks the witnesses. But shard
//! 0 must be able to start while all others are down, so its calls check them too.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_host::Host;
use catga_vocabulary::{Fault, FaultCode, Outcome};

use crate::calls::{Link, ShardLink};

/// How long a call waits for the first answer of a witness.
const WAIT: Duration = Duration::from_secs(5);

/// The pause between two looks during that wait.
const PAUSE: Duration = Duration::from_millis(20);

/// The links of a shard to the first few other shards. A node that is no shard has none.
pub(crate) struct Witnesses {
    pub(crate) links: Vec<Arc<Link>>,
    pub(crate) host: Arc<dyn Host>,
}

impl Witnesses {
    /// True if this shard may serve.
    pub(super) fn agree(&self) -> bool {
        !self.are_all_awaited() && !self.has_objection()
    }

    /// Waits until a witness has answered. Fails if none does, or if one remembers another journal.
    pub(super) async fn wait_until_they_agree(&self) -> Result<(), Fault> {
        let until = self.host.now() + WAIT;
        while self.are_all_awaited() {
            if self.host.now() >= until {
                return Err(unavailable(
                    "this shard has an empty journal, and no other shard has confirmed that it is new; start them, \
                     or start this shard with its name in CATGA_EMPTY_SHARD",
                ));
            }
            // Ends the pause of the task that asks them.
            self.links.iter().for_each(|link| link.changed.notify_one());
            self.host.sleep(PAUSE).await;
        }
        if self.has_objection() {
            return Err(unavailable("this shard has had another journal; see its health"));
        }
        Ok(())
    }

    fn are_all_awaited(&self) -> bool {
        !self.links.is_empty()
            && self.shards().all(|shard| shard.is_awaited.load(Ordering::Acquire))
    }

    fn has_objection(&self) -> bool {
        self.shards().any(|shard| shard.has_objection.load(Ordering::Relaxed))
    }

    fn shards(&self) -> impl Iterator<Item = &ShardLink> {
        self.links.iter().filter_map(|link| link.shard.as_ref())
    }
}

fn unavailable(why: &'static str) -> Fault {
    Fault::new(FaultCode::DependencyUnavailable, why).with_outcome(Outcome::NotExecuted)
}
