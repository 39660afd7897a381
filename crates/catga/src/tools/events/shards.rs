//! Finds what shards would refuse in a history.

use std::path::Path;

use catga_journal::Which;
use catga_runtime::{ShardSurvey, Shards};
use catga_vocabulary::Fault;

use super::read_all_effects;

/// Compares the history of one shard with the declarations of `shards`. `dir` and `which` are as for
/// [`check_events`](super::check_events).
///
/// It returns a text with the declaration to write for each aggregate and unique index that is undeclared, or whose
/// streams cannot all be on one shard. Events do not show which tags, leases, jobs and ids a handler has used.
///
/// ```no_run
/// # fn shards() -> catga::applications::Shards { catga::applications::Shards::hashed("accounts", 4) }
/// let refusals = catga::tools::check_shards("/backups/accounts-2", None, &shards())?;
/// assert!(refusals.is_empty(), "{refusals:#?}");
/// # Ok::<_, catga::Fault>(())
/// ```
///
/// # Errors
/// When `dir` is not a data or backup directory, is in use or is corrupt.
pub fn check_shards(
    dir: impl AsRef<Path>,
    which: Option<Which>,
    shards: &Shards,
) -> Result<Vec<String>, Fault> {
    let mut survey = ShardSurvey::new(shards);
    read_all_effects(dir.as_ref(), which, &mut |effect| {
        survey.add(&effect.events);
        true
    })?;
    Ok(survey.refusals())
}
