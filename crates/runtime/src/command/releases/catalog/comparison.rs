//! Compares what a release declares with what the journal has stored, and says what the release would misread or lose.

use std::fmt;

use catga_vocabulary::{DifferenceKind, EventShape, Fault, FaultCode, Schema, Shape, next_past};

use super::declarations::{AnswerTypes, Declarations};
use super::differences::{Reader, refusals_of};
use super::dropped_fields::answer_differences;
use super::stored::{EntryKind, StoredCatalog, StoredEntry, StoredRelease, kind_name};
use super::used_types::have_like_streams;
use crate::StartFault;
use crate::base::message_type::without_path;

/// Why a release must not run on a journal.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Refusal {
    /// The event, the command or the aggregate.
    pub name: String,
    /// What the release would misread or lose.
    pub problem: String,
    /// What to write in the program.
    pub remedy: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.problem, self.remedy)
    }
}

impl Refusal {
    pub(super) fn into_start_fault(self) -> StartFault {
        StartFault::Release { problem: self.problem, remedy: self.remedy }
    }

    pub(super) fn to_fault(&self) -> Fault {
        Fault::new(FaultCode::Unreadable, self.to_string())
    }
}

impl Declarations {
    /// Why this release must not start on a journal with the catalog `stored`.
    ///
    /// A release that has run on the journal is never refused, so that a rollback starts. It has passed this comparison
    /// for the entries before it, and its readers check the values of later ones.
    pub(crate) fn refusals(&self, stored: &StoredCatalog) -> Vec<Refusal> {
        if stored.knows(&self.release) {
            return Vec::new();
        }

        let predecessor = stored.predecessor(&self.release);
        let mut refusals = Vec::new();
        for entry in &stored.entries {
            let mut found = self.compare_answer(entry, stored);
            if entry.kind == EntryKind::Event {
                found.extend(self.compare_event(entry, predecessor));
                if !self.is_retired(&entry.name, &entry.category) {
                    let named = self.named.events.iter();
                    found.extend(named.filter_map(|event| missed_past(event, entry, stored)));
                }
            }
            for refusal in found {
                if !refusals.contains(&refusal) {
                    refusals.push(refusal);
                }
            }
        }
        refusals
    }

    /// A warning for each difference between the answers that later releases have stored and the types of this one.
    /// Only a rollback starts despite those.
    pub(crate) fn later_answers(&self, stored: &StoredCatalog) -> Vec<String> {
        if !stored.knows(&self.release) {
            return Vec::new();
        }

        let mut warnings = Vec::new();
        for entry in &stored.entries {
            let found = self.compare_answer(entry, stored).into_iter();
            warnings.extend(found.map(|Refusal { name, problem, .. }| {
                format!(
                    "a retry of a `{name}` that a later release has answered may fail: {problem}"
                )
            }));
        }
        warnings.dedup();
        warnings
    }

    fn compare_answer(&self, entry: &StoredEntry, stored: &StoredCatalog) -> Vec<Refusal> {
        match (entry.kind, self.answers.get(entry.name.as_str())) {
            (EntryKind::Reply, Some(answers)) => compare_reply(entry, answers, stored),
            (EntryKind::Rejection, Some(answers)) => compare_rejection(entry, answers, stored),
            // Nothing reads the answers of a command that is gone.
            _ => Vec::new(),
        }
    }

    /// The commands that only other programs on the journal handle.
    pub(crate) fn foreign_commands<'a>(&self, stored: &'a StoredCatalog) -> Vec<&'a str> {
        let (own, foreign): (Vec<_>, Vec<_>) =
            stored.releases.iter().partition(|release| release.is_related_to(&self.release));
        // A release that is related to none may be any of them with all its handlers renamed.
        if own.is_empty() {
            return Vec::new();
        }
        let parts = foreign.into_iter().flat_map(|other| &other.parts);
        let parts = parts.filter(|part| own.iter().all(|release| !release.parts.contains(part)));
        parts.filter_map(|part| part.strip_prefix("handler/")).collect()
    }

    fn compare_event(&self, entry: &StoredEntry, before: Option<&StoredRelease>) -> Vec<Refusal> {
        let named = self.named.events.iter().filter(|event| reads(event, entry));
        let named: Vec<_> = named.map(|event| compare_type(event, entry)).collect();
        // An executable may link a type that its program does not use, so one linked type that fits is enough.
        let was_named = before.is_some_and(|before| before.names(entry));
        let linked = self.linked.events.iter().filter(|event| reads(event, entry));
        let linked = linked.filter(|event| !(was_named && self.names_a_copy_of(event)));
        let compared = if named.is_empty() {
            linked.map(|event| compare_type(event, entry)).min_by_key(Vec::len)
        } else {
            Some(named.concat())
        };

        match compared {
            Some(refusals) if !refusals.is_empty() => refusals,
            _ if self.is_retired(&entry.name, &entry.category) => Vec::new(),
            Some(_) => Vec::from_iter(self.lost_fold(entry, before)),
            None => Vec::from_iter(before.and_then(|before| self.unread_event(entry, before))),
        }
    }

    /// True if the builder names a type that differs from `event` only in its module, and so has taken its place.
    fn names_a_copy_of(&self, event: &EventShape) -> bool {
        self.named.events.iter().any(|named| {
            without_path(named.identity.rust_name) == without_path(event.identity.rust_name)
                && have_like_streams(named, event)
        })
    }

    /// Refuses an aggregate that has lost its method for the events of `entry`.
    fn lost_fold(&self, entry: &StoredEntry, before: Option<&StoredRelease>) -> Option<Refusal> {
        let StoredEntry { name, category, .. } = entry;
        let is_lost = entry.is_folded
            && before.is_some_and(|before| before.reads(entry))
            && self.linked.folds(category).next().is_some()
            && !self.linked.is_folded(name, category);
        is_lost.then(|| Refusal {
            name: name.clone(),
            problem: format!(
                "the aggregate `{category}` has stored events `{name}`, and no method for them, so its loads would fail"
            ),
            remedy: format!("keep the method, whose body may be empty. {}", if_ended(name)),
        })
    }

    /// Refuses a release without a type for the events of `entry`, which the release `before` it has read.
    fn unread_event(&self, entry: &StoredEntry, before: &StoredRelease) -> Option<Refusal> {
        let StoredEntry { name, version, category, .. } = entry;
        if !before.reads(entry) {
            return None;
        }

        let has_category =
            self.events().any(|event| event.categories.first() == Some(&&**category));
        let moved = self.events().find(|event| has_name(event, entry) && !reads(event, entry));
        let (problem, remedy) = match (moved, has_category) {
            (Some(moved), _) => (
                format!(
                    "the stored events `{name}` are in the streams of `{category}`, and this release looks for them in \
                     those of `{}`",
                    moved.categories.first().copied().unwrap_or_default()
                ),
                remedy_of_move(name, category, has_category),
            ),
            (None, true) => (
                format!(
                    "no type reads the stored events `{name}` version {version} of `{category}`"
                ),
                format!(
                    "keep the stored name with `#[event(name = \"{name}\")]`, or keep the former type with \
                     `#[past(name = \"{name}\", version = {version})]` as a `past` of its successor. {}",
                    if_ended(name)
                ),
            ),
            // Without a new event, nothing can be the aggregate under another name. It is removed, or has moved to
            // another application.
            (None, false) if is_subset(&self.release.events, &before.events) => return None,
            (None, false) => (
                format!(
                    "the journal has events of the aggregate `{category}`, which this release lacks"
                ),
                format!(
                    "if it is renamed, keep its stored name with `#[aggregate(name = \"{category}\")]`, and those of \
                     its events. If it is removed, add `.retired_aggregate(\"{category}\")` to the builder"
                ),
            ),
        };
        let name = if moved.is_none() && !has_category { category } else { name };
        Some(Refusal { name: name.clone(), problem, remedy })
    }
}

fn is_subset(sorted: &[u32], of_sorted: &[u32]) -> bool {
    sorted.iter().all(|item| of_sorted.binary_search(item).is_ok())
}

fn if_ended(name: &str) -> String {
    format!(
        "If no stream with such an event is loaded any more, add `.retired_event(\"{name}\")` to the builder"
    )
}

/// `has_category` is true if the program still has the aggregate `category`.
fn remedy_of_move(name: &str, category: &str, has_category: bool) -> String {
    let keep = if has_category {
        format!(
            "keep the type of `{name}` in `{category}`, and give the new event a type of its own"
        )
    } else {
        format!("keep the stored name with `#[aggregate(name = \"{category}\")]`")
    };
    format!(
        "{keep}. With `past_stream = \"{category}\"` in the event, read models and subscribers get the stored events, \
         but loads of their keys fail. To abandon them, add `.retired_aggregate(\"{category}\")` to the builder"
    )
}

/// True if the type `event` takes the events of `entry` where it finds them.
pub(super) fn has_name(event: &EventShape, entry: &StoredEntry) -> bool {
    event.names.contains(&entry.name.as_str())
        && (event.name == entry.name || (event.has_past)(&entry.name, entry.version))
}

/// True if the type `event` is meant to read the events of `entry`.
pub(super) fn reads(event: &EventShape, entry: &StoredEntry) -> bool {
    has_name(event, entry)
        && (event.categories.is_empty()
            || entry.category.is_empty()
            || event.categories.contains(&entry.category.as_str()))
}

fn compare_type(event: &EventShape, entry: &StoredEntry) -> Vec<Refusal> {
    // A newer version makes the node outdated instead, and a past schema that is written by hand has no shape.
    let Some(schema) = event.schema_for_shape(&entry.name, entry.version, &entry.shape) else {
        return Vec::new();
    };
    let is_current = schema.name == event.name && schema.version == event.version;
    let reader = if is_current { Reader::Event } else { Reader::Past };
    let mut refusals = refusals_of(entry, reader, schema.differences(&entry.shape));
    refusals.extend(changed_key(event, entry));
    refusals
}

/// Refuses a type whose past schema has a former name, if only other aggregates have stored events of that name. That
/// is so if the event of `entry` was split, and `event` is a part that has moved.
fn missed_past(event: &EventShape, entry: &StoredEntry, stored: &StoredCatalog) -> Option<Refusal> {
    let StoredEntry { name, category, .. } = entry;
    let [own] = event.categories else { return None };
    let is_missed = event.name != name
        && has_name(event, entry)
        && !stored.events().any(|other| other.name == *name && reads(event, other));
    is_missed.then(|| skipped_past(event, own, name, category))
}

/// Refuses the type `event` of the aggregate `own`, which would skip the events `name` in the streams of `category`.
pub(super) fn skipped_past(event: &EventShape, own: &str, name: &str, category: &str) -> Refusal {
    Refusal {
        name: name.to_owned(),
        problem: format!(
            "`{}` has `{name}` as a past schema, and would skip the stored events of that name in `{category}`",
            event.name
        ),
        remedy: format!(
            "add `past_stream = \"{category}\"` to the event. If those are other events, add `past_stream = \"{own}\"`"
        ),
    }
}

/// Refuses a type that gives the events of `entry` other streams of the same aggregate.
pub(super) fn changed_key(event: &EventShape, entry: &StoredEntry) -> Option<Refusal> {
    let StoredEntry { name, category, .. } = entry;
    let (current, past) = event.categories.split_first()?;
    let key = (event.key_fields)();
    if current != category || past.contains(current) || key.is_empty() || entry.key.is_empty() {
        return None;
    }

    // A key names its fields as Rust does. Another name is another field only if one type has both.
    let shapes = [entry.shape.clone(), event.schema.shape()];
    let mut fields = key.iter().zip(entry.key.iter().zip(&entry.key_kinds));
    let is_changed = key.len() != entry.key.len()
        || fields.any(|((field, key_type), (former, former_kind))| {
            let kind = kind_name(key_type.kind);
            let has_both = |shape: &Shape| has_field(shape, field) && has_field(shape, former);
            (field != former && shapes.iter().any(has_both))
                || (kind != former_kind && !kind.is_empty() && !former_kind.is_empty())
        });

    let former = entry.key.join(", ");
    is_changed.then(|| Refusal {
        name: name.clone(),
        problem: format!(
            "the stored events `{name}` have the key ({former}), and this release has another key or another type of \
             key, so its loads of `{category}` would miss them"
        ),
        remedy: format!(
            "keep the key. If the handlers load the former keys too, say so with `past_stream = \"{category}\"` in the \
             event"
        ),
    })
}

/// Ignores what `#[serde(rename_all = …)]` changes.
fn has_field(shape: &Shape, rust_name: &str) -> bool {
    let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    shape.fields().iter().any(|(field, _)| letters(field) == letters(rust_name))
}

/// The schema that reads the replies of `version`; `None` if the node refuses them, or reads them by hand.
fn reply_schema(answers: &AnswerTypes, version: u32) -> Option<Schema> {
    let if_past = |later: u32| (answers.has_past_reply)(later).then_some(later);
    match next_past(version, answers.reply.version, if_past) {
        Some(past) => answers.past_replies.iter().find(|schema| schema.version == past).copied(),
        None => (version <= answers.reply.version).then_some(answers.reply),
    }
}

fn compare_reply(
    entry: &StoredEntry,
    answers: &AnswerTypes,
    stored: &StoredCatalog,
) -> Vec<Refusal> {
    let Some(schema) = reply_schema(answers, entry.version) else { return Vec::new() };
    let differences = answer_differences(&schema, entry, stored);
    let is_current = schema.version == answers.reply.version;
    refusals_of(entry, if is_current { Reader::Reply } else { Reader::Past }, differences)
}

fn compare_rejection(
    entry: &StoredEntry,
    answers: &AnswerTypes,
    stored: &StoredCatalog,
) -> Vec<Refusal> {
    let stored_code = entry.code.as_deref();
    if entry.version < answers.rejection.version
        && stored_code.is_some_and(|code| answers.rejection.retired.contains(&code))
    {
        return Vec::new();
    }

    let codes = answers.codes.iter().flat_map(|codes| codes.iter());
    let is_found_by_code = codes.filter(|(code, _)| Some(*code) == stored_code).count() == 1;
    // Earlier versions of Catga have stored the `tag` of an enum in place of its variant.
    let variant = entry.variant.as_deref().filter(|variant| entry.shape.has_variant(variant));
    let mut differences = answer_differences(&answers.rejection, entry, stored);
    differences.retain(|difference| {
        let (first, _) = difference.path.split_once('.').unwrap_or((&difference.path, ""));
        let is_stored = first.is_empty() || variant.is_none_or(|variant| variant == first);
        match difference.kind {
            // A rejection whose variant is renamed is found by its code.
            DifferenceKind::VariantGone if first == difference.path => {
                is_stored && !is_found_by_code
            }
            _ => is_stored,
        }
    });
    let mut refusals = refusals_of(entry, Reader::Rejection, differences);
    refusals.extend(lost_rejection(entry, answers));
    refusals
}

/// Refuses a higher version of a command, whose retries could not get the rejections of `entry`. A rejection has no
/// past schema, so one with fields is not read across versions.
fn lost_rejection(entry: &StoredEntry, answers: &AnswerTypes) -> Option<Refusal> {
    let StoredEntry { name, version, .. } = entry;
    let code = entry.code.as_deref()?;
    // An answer of version 1 is stored without it, and counts as current while the command has no past schema.
    let is_lost = entry.has_fields
        && *version < answers.rejection.version
        && (answers.has_past || *version > 1)
        && !answers.rejection.retired.contains(&code);
    is_lost.then(|| Refusal {
        name: name.clone(),
        problem: format!(
            "the stored rejections `{code}` of `{name}` version {version} have fields, so a retry of such a command \
             would get `unreadable` from another version"
        ),
        remedy: format!(
            "keep this version while callers retry it, and add the changed command under another name. If those \
             retries may fail, add `#[command(retired_error = [\"{code}\"])]`"
        ),
    })
}
