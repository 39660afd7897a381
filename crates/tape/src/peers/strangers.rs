//! Detects a node of this application that runs on another journal, as when its address of the store is wrong and both
//! nodes have started without seeing each other.

use std::time::Duration;

use catga_vocabulary::NodeName;

/// The nodes of a former incarnation run for a moment after a restore.
const TOLERATED_FOR: Duration = Duration::from_secs(10);

/// How long one is reported after its last status.
const REPORTED_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Strangers(Option<Sighting>);

#[derive(Debug)]
struct Sighting {
    name: NodeName,
    first_at: Duration,
    last_at: Duration,
}

impl Strangers {
    pub(crate) fn heard(&mut self, name: &NodeName, now: Duration) {
        let first_at = self.recent(now).map_or(now, |sighting| sighting.first_at);
        self.0 = Some(Sighting { name: name.clone(), first_at, last_at: now });
    }

    pub(crate) fn warning(&self, now: Duration) -> Option<String> {
        let Sighting { name, first_at, last_at } = self.recent(now)?;
        (*last_at >= *first_at + TOLERATED_FOR).then(|| {
            format!(
                "node {name} of this application runs on another journal, so commands and singletons may run on \
                 both: stop the node whose connection names the wrong server or database"
            )
        })
    }

    fn recent(&self, now: Duration) -> Option<&Sighting> {
        self.0.as_ref().filter(|sighting| now < sighting.last_at + REPORTED_FOR)
    }
}
