//! Checks that a release can run on stored data: that it starts, reads each event, and continues each saga and job.

mod request;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use catga_host::BoxFuture;
use catga_journal::Which;
use catga_runtime::{AnyBackend, Backend, Builder, Trial};
use catga_vocabulary::{Layer, key_text};
use serde::{Deserialize, Serialize};

pub use self::request::CheckRequest;
pub(crate) use self::request::answer;
use super::copy::PrivateCopy;
use super::{EventReaders, TenantSurvey, UnreadableEvent, check_events};
use crate::DataDir;

/// The result of [`check_release`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ReleaseCheck {
    /// Why the release would not start, each reason with its remedy.
    pub refusals: Vec<String>,
    /// The number of events that were read.
    pub events: u64,
    /// The events that the release cannot read, by name and version.
    pub unreadable: Vec<UnreadableEvents>,
    /// The number of open sagas.
    pub sagas: usize,
    /// The number of waiting jobs.
    pub jobs: usize,
    /// The number of sagas, jobs and subscribers that the release cannot run.
    pub stuck: usize,
    /// The first 100 of those, each with the reason.
    pub stuck_reasons: Vec<String>,
    /// Signs that a saga may pause or a retry fail later, and what could not be checked.
    pub warnings: Vec<String>,
    /// As in [`EventCheck`](super::EventCheck).
    pub tenants: Option<TenantSurvey>,
}

/// The unreadable events of one name and version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UnreadableEvents {
    /// Their name.
    pub event: String,
    /// The schema version of their payload.
    pub version: u32,
    /// Their number.
    pub count: u64,
    /// The stream of the first one.
    pub stream: String,
    /// The position of the first one.
    pub position: String,
    /// Why the first one cannot be read.
    pub reason: String,
}

impl ReleaseCheck {
    /// True if the release would start, read each event, and run each saga and job.
    pub fn passes(&self) -> bool {
        self.refusals.is_empty() && self.unreadable.is_empty() && self.stuck == 0
    }
}

/// Tries the start of the node of `builder` on a copy of `dir`, reads each event with the types of the program, and
/// [rehearses](Builder::rehearse) each open saga and job. It constructs the services, and runs no handler, subscriber,
/// job, bridge or import. It does not open the backend of `builder`, and only reads the schemas of tables outside the
/// data directory.
///
/// `dir` is a directory of backups, of which `which` chooses one, or the data directory of a stopped node. It is only
/// read. The copy is made in the new directory `copy`, which the caller deletes.
///
/// ```no_run
/// # async fn example(builder: catga::Builder) -> catga::Result<()> {
/// let check = catga::tools::check_release(builder, "/backups/shop", None, "target/check").await?;
/// assert!(check.passes(), "{check:#?}");
/// # Ok(()) }
/// ```
///
/// # Errors
/// When `dir` is none of these, is in use or is corrupt, and when `copy` exists or cannot be written.
///
/// # Cancel safety
/// Dropping the future leaves an incomplete copy.
pub async fn check_release<B: Backend, E: Layer, H: Layer>(
    builder: Builder<B, E, H>,
    dir: impl AsRef<Path>,
    which: Option<Which>,
    copy: impl AsRef<Path>,
) -> crate::Result<ReleaseCheck> {
    check(builder.without_backend(), dir.as_ref(), which, copy.as_ref()).await
}

/// Boxed, so that it is compiled once in this crate and not in each program.
fn check<'a>(
    builder: Builder,
    dir: &'a Path,
    which: Option<Which>,
    copy: &'a Path,
) -> BoxFuture<'a, crate::Result<ReleaseCheck>> {
    Box::pin(async move {
        let copy = PrivateCopy::make(dir, which, copy).await?;
        let backend = AnyBackend::new(DataDir::new(&copy.data_dir));
        match builder.try_start(copy.node.clone(), backend, copy.original).await {
            Ok(trial) => with_events(trial, &copy),
            Err(error) => {
                let refusals = error.faults().iter().map(ToString::to_string).collect();
                Ok(ReleaseCheck { refusals, ..ReleaseCheck::default() })
            }
        }
    })
}

/// Reads the events of the backup, and adds the result to that of `trial`.
fn with_events(trial: Trial, copy: &PrivateCopy) -> crate::Result<ReleaseCheck> {
    let readers = EventReaders::from(trial.history_types);
    let mut unreadable = BTreeMap::new();
    let mut unknown = BTreeSet::new();
    let read = check_events(&copy.backups, Some(copy.which), &readers, |event| {
        // Nothing meets the events of a removed aggregate, or of one that a later release has added. If it was renamed
        // instead, the catalog has refused the start.
        if readers.is_unaware_of(&event.name, event.stream.category()) {
            unknown.insert(key_text(event.stream.category()).into_owned());
            return Ok(());
        }
        let kind = (event.name.clone(), event.schema);
        unreadable.entry(kind).or_insert_with(|| UnreadableEvents::beginning_with(event)).count +=
            1;
        Ok(())
    })?;

    let mut warnings = [trial.jobs.warnings, trial.warnings].concat();
    if !trial.has_catalog {
        warnings.extend(unknown.iter().map(|category| {
            format!(
                "no type reads some events of `{category}`. If they or their aggregate are renamed, keep the stored \
                 names: this journal has no catalog yet, so the start does not notice a rename"
            )
        }));
    }
    Ok(ReleaseCheck {
        refusals: trial.refusals.iter().map(ToString::to_string).collect(),
        events: read.total().count,
        unreadable: unreadable.into_values().collect(),
        sagas: trial.jobs.sagas,
        jobs: trial.jobs.sends,
        stuck: trial.jobs.failed,
        stuck_reasons: trial.jobs.findings,
        warnings,
        tenants: read.tenants,
    })
}

impl UnreadableEvents {
    fn beginning_with(first: &UnreadableEvent) -> Self {
        Self {
            event: first.name.to_string(),
            version: first.schema,
            count: 0,
            stream: first.stream.as_str().to_owned(),
            position: first.position.to_string(),
            reason: first.reason.clone(),
        }
    }
}
