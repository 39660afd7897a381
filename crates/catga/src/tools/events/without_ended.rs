use std::collections::{BTreeSet, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use catga_journal::Which;
use catga_vocabulary::{RecordedEvent, panic_message};

use super::view_fold::ViewFold;
use super::view_type::ViewType;
use super::{EventReaders, read_events};
use crate::Error;

/// A projection or a table in the result of [`check_without_ended`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RebuiltView {
    /// `projection` or `table`.
    pub kind: &'static str,
    /// Its name.
    pub name: &'static str,
    /// The result of a rebuild.
    pub rebuild: Rebuild,
}

/// The result of rebuilding a projection or a table without the forgotten events.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rebuild {
    /// The state equals the state built from all events.
    Same,
    /// The state differs from the state built from all events.
    Differs,
    /// The rebuild would fail, for this reason.
    Fails(String),
    /// The states cannot be compared, for this reason.
    Unknown(String),
}

/// The last end or new beginning of a stream.
struct KeptFrom {
    version: u64,
    /// The number of earlier events that the directory has.
    earlier: u64,
}

/// The state of a fold, or its first error.
struct FallibleFold(Result<Box<dyn ViewFold>, String>);

/// Folds each projection and table of `readers` twice, and compares the states: once from all events in `dir`, and
/// once without the events that precede the last end or restart of their stream. `dir` and `which` are as for
/// [`check_events`](super::check_events).
///
/// Both states of every view are in memory at once, as are the names of the affected streams. The order of the items
/// in a list is not compared. If `dir` lacks forgotten events of a view's aggregates, equal states prove nothing, and
/// the result is [`Unknown`](Rebuild::Unknown).
///
/// ```no_run
/// # fn readers() -> catga::tools::EventReaders { catga::tools::EventReaders::new() }
/// for view in catga::tools::check_without_ended("/backups/shop", None, &readers())? {
///     assert_eq!(view.rebuild, catga::tools::Rebuild::Same, "{}", view.name);
/// }
/// # Ok::<_, catga::Error>(())
/// ```
///
/// # Errors
/// When `dir` is not a data or backup directory, is in use or is corrupt.
pub fn check_without_ended(
    dir: impl AsRef<Path>,
    which: Option<Which>,
    readers: &EventReaders,
) -> Result<Vec<RebuiltView>, Error> {
    let mut kept_from = HashMap::new();
    read_events(dir.as_ref(), which, &mut |event| {
        if event.boundary().is_some() {
            let version = event.meta.version;
            kept_from.insert(event.meta.stream, KeptFrom { version, earlier: 0 });
        }
        true
    })?;
    let begin = |view: &'_ ViewType| (*view, [(); 2].map(|()| FallibleFold(caught(view.begin))));
    let mut views: Vec<_> = readers.views().iter().map(begin).collect();
    read_events(dir.as_ref(), which, &mut |event| {
        let kept = kept_from.get_mut(&event.meta.stream);
        let before = kept.filter(|kept| event.meta.version < kept.version);
        let is_left = before.map(|kept| kept.earlier += 1).is_none();
        for (_, [all, left]) in
            views.iter_mut().filter(|(view, _)| view.events.contains(&&*event.name))
        {
            all.fold(&event);
            if is_left {
                left.fold(&event);
            }
        }
        true
    })?;
    let incomplete = kept_from.iter().filter(|(_, kept)| kept.earlier + 1 < kept.version);
    let incomplete: BTreeSet<_> = incomplete.map(|(stream, _)| stream.category()).collect();
    let compared = views.into_iter().map(|(view, folds)| {
        let ViewType { kind, name, .. } = view;
        let rebuild = match folds.map(FallibleFold::digest) {
            [Err(why), _] => Rebuild::Unknown(why),
            [_, Err(why)] => Rebuild::Fails(why),
            [Ok(all), Ok(left)] if all == left => match incomplete.iter().find(|name| view.may_read(name)) {
                Some(category) => Rebuild::Unknown(format!(
                    "forgotten events of `{category}` are missing in both folds; check a backup from before they \
                     were forgotten"
                )),
                None => Rebuild::Same,
            },
            _ => Rebuild::Differs,
        };
        RebuiltView { kind, name, rebuild }
    });
    Ok(compared.collect())
}

impl FallibleFold {
    fn fold(&mut self, event: &RecordedEvent) {
        if let Ok(state) = &mut self.0
            && let Err(why) = caught(|| state.fold(event))
        {
            self.0 = Err(why);
        }
    }

    fn digest(self) -> Result<u64, String> {
        self.0.and_then(|mut state| caught(|| state.digest()))
    }
}

fn caught<T>(run: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let panicked = |panic: Box<_>| Err(format!("it panics: {}", panic_message(&*panic)));
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(panicked)
}
