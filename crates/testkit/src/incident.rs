//! Loads what a node has exported, and replays its saga.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use catga_runtime::{Builder, Incident, IncidentRun, Memory};
use catga_vocabulary::{Layer, Service};

use crate::personal::NoCipher;
use crate::{Given, VirtualHost, block_on};

/// Incidents of a running system.
impl Given {
    /// Loads an incident file, from the dashboard's "Export as a test" or the commands `sagas export` and
    /// `events export`. A relative path begins at the package of the test.
    ///
    /// Its events keep their versions, positions, times and callers. The time of the test becomes that of the last
    /// one. `Personal` values in the file cannot be decrypted.
    ///
    /// ```no_run
    /// # fn example<Shop: catga::plumbing::Service + Default>() {
    /// catga_testkit::given().incident("tests/incidents/o-17.json").when_replayed(Shop::default).then_continues();
    /// # }
    /// ```
    ///
    /// A projection gets only the exported streams. `Private` values are readable in the file. Later releases of the
    /// testkit can still read the file.
    ///
    /// # Panics
    /// If the file cannot be read, or events have been given before.
    #[must_use]
    #[track_caller]
    pub fn incident(mut self, path: impl AsRef<Path>) -> Self {
        let path = path.as_ref();
        let Incident { saga, events } = match read(path) {
            Ok(incident) => incident,
            Err(why) => {
                let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
                panic!("cannot load the incident {}: {why}", path.display())
            }
        };
        if let Some(last) = events.last() {
            assert!(
                self.past.events().is_empty(),
                "the events of an incident come first: call `incident` once, before `event`"
            );
            self = self.at(last.meta.at);
            self.past.events = events;
        }
        self.run = saga.map(Arc::new).or(self.run);
        self
    }

    /// Replays the saga of the [incident](Self::incident) with the service that `make` returns. No step runs.
    ///
    /// # Panics
    /// If the incident has no saga, if this release cannot decode it, and in an asynchronous test.
    #[track_caller]
    pub fn when_replayed<S: Service>(&self, make: impl FnOnce() -> S + Send + 'static) -> Replayed {
        self.when_replayed_on(Builder::default().service(|_| make()))
    }

    /// As [`when_replayed`](Self::when_replayed), for a saga that needs views, other services or imports: `builder`
    /// has them.
    ///
    /// # Panics
    /// As `when_replayed`, and if the builder could not start.
    #[track_caller]
    pub fn when_replayed_on<E: Layer, H: Layer>(&self, builder: Builder<Memory, E, H>) -> Replayed {
        let Some(run) = self.run.clone() else {
            panic!("there is no saga to replay: load the export of a saga with `incident`")
        };
        let replayed = block_on(async {
            builder.host(VirtualHost::new(1)).personal_data(NoCipher).replay(&run).await
        });
        match replayed {
            Ok(result) => Replayed { run, result },
            Err(why) => panic!("cannot replay the incident: {why}"),
        }
    }
}

fn read(path: &Path) -> Result<Incident, String> {
    let mut bytes = Vec::new();
    // An editor or Git may have made the line endings longer.
    let limit = 2 * Incident::BYTES_MAX as u64;
    let read = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    match read.map_err(|error| error.to_string())? as u64 {
        length if length == limit => Err("it is larger than an incident file can be".to_owned()),
        _ => Incident::decode(&bytes),
    }
}

/// The result of [`Given::when_replayed`].
#[derive(Debug)]
#[must_use = "nothing is checked yet: go on with `.then_continues()`"]
pub struct Replayed {
    run: Arc<IncidentRun>,
    /// The warnings, or the reason of the pause.
    result: Result<Vec<String>, String>,
}

impl Replayed {
    /// Checks that this code can continue the saga.
    ///
    /// # Panics
    /// If the saga would pause. The message has the reason.
    #[track_caller]
    pub fn then_continues(&self) {
        let Some(reason) = self.reason() else { return };
        let recorded = self.run.reason.as_ref().filter(|recorded| *recorded != reason);
        let recorded = recorded.map(|it| format!("\nat the export, its reason was:\n  {it}"));
        panic!("{} pauses:\n  {reason}{}", self.run.stream, recorded.unwrap_or_default());
    }

    /// The reason for which this code would pause the saga, as `sagas show` would show it.
    pub fn reason(&self) -> Option<&str> {
        self.result.as_ref().err().map(String::as_str)
    }

    /// The suspected renames of steps and ids. They do not pause the saga, and a step may take effect twice.
    pub fn warnings(&self) -> &[String] {
        self.result.as_deref().unwrap_or_default()
    }
}
