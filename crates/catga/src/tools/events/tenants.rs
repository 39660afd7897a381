//! Finds what `separate_tenants` would refuse in a history: streams and people without an owner, and those that
//! several tenants have used.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;

use catga_journal::Which;
use catga_vocabulary::{Fault, RecordedEvent, StreamName, person_record, split_owner};
use serde::{Deserialize, Serialize};

use super::{EventReaders, RESERVED, read_all_events};

/// The survey follows at most this many streams and people, in about 100 MB.
const STREAMS_MAX: usize = 3_000_000;

/// The survey names at most this many people.
const NAMED_MAX: usize = 100;

/// The event that gives a stream its owner.
pub(super) const ASSIGNED: &str = "catga.tenant.assigned";

/// The streams and people of a history that do not belong to exactly one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TenantSurvey {
    /// For each aggregate, the number of streams in which several tenants have recorded events.
    pub shared_streams: BTreeMap<String, u64>,
    /// For each aggregate, the number of streams without an owner.
    pub unowned_streams: BTreeMap<String, u64>,
    /// The number of people whose data is in events of several tenants.
    pub shared_people: u64,
    /// The ids of the first 100 of them.
    pub shared_person_ids: Vec<String>,
    /// The number of people without an owner.
    pub unowned_people: u64,
    /// True if the history has over three million streams and people. The later ones are then left out.
    pub is_partial: bool,
}

/// What is known of one stream or person.
#[derive(Default)]
struct Usage {
    /// The hash of the first tenant that has used it.
    tenant: Option<u32>,
    is_unowned: bool,
    is_shared: bool,
}

struct Surveyor<'a> {
    readers: &'a EventReaders,
    /// By the hash of the stream's name, which needs less memory than the name.
    streams: HashMap<u64, Usage>,
    survey: TenantSurvey,
}

/// Reads the history in `dir`, as `check_events` does.
pub(super) fn survey(
    dir: &Path,
    which: Option<Which>,
    readers: &EventReaders,
) -> Result<TenantSurvey, Fault> {
    let mut surveyor =
        Surveyor { readers, streams: HashMap::new(), survey: TenantSurvey::default() };
    read_all_events(dir, which, &mut |event| {
        surveyor.add(&event);
        true
    })?;
    surveyor.survey.unowned_streams.retain(|_, count| *count > 0);
    Ok(surveyor.survey)
}

impl Surveyor<'_> {
    fn add(&mut self, event: &RecordedEvent) {
        let stream = &event.meta.stream;
        let tenant = event.meta.tenant.as_deref();
        if let Some((assigned, owner)) = assignment_in(event) {
            self.note_assignment(&assigned, &owner);
        } else if !stream.as_str().starts_with(RESERVED) {
            self.note_use(stream, tenant);
            for id in self.readers.people_in(event) {
                self.note_use(&person_record(&id), tenant);
            }
        } else if is_of_person(stream) && event.meta.version == 1 {
            self.note_use(stream, tenant);
        }
    }

    /// The first use of a stream decides its owner.
    fn note_use(&mut self, stream: &StreamName, tenant: Option<&str>) {
        if !self.needs_owner(stream) {
            return;
        }
        let key = hash(stream.as_str());
        let is_new = !self.streams.contains_key(&key);
        if is_new && self.streams.len() == STREAMS_MAX {
            self.survey.is_partial = true;
            return;
        }

        let usage = self.streams.entry(key).or_default();
        let Some(tenant) = tenant else {
            if is_new {
                usage.is_unowned = true;
                *self.survey.unowned(stream) += 1;
            }
            return;
        };
        let tenant = hash(tenant) as u32;
        if *usage.tenant.get_or_insert(tenant) != tenant && !usage.is_shared {
            usage.is_shared = true;
            self.survey.add_shared(stream);
        }
    }

    fn note_assignment(&mut self, stream: &StreamName, tenant: &str) {
        let Some(usage) = self.streams.get_mut(&hash(stream.as_str())) else { return };
        if std::mem::take(&mut usage.is_unowned) {
            *self.survey.unowned(stream) -= 1;
        }
        self.note_use(stream, Some(tenant));
    }

    /// False for what the program shares, for Catga's own keys, and for a person whose id has the tenant.
    fn needs_owner(&self, stream: &StreamName) -> bool {
        let declared = self.readers.tenants();
        if !is_of_person(stream) {
            return !declared.shared.contains(stream.category());
        }
        let (_, id) = stream.as_str().split_once('/').unwrap_or_default();
        let is_built_in = id.is_empty() || id.starts_with(RESERVED);
        !declared.has_global_people && !is_built_in && split_owner(id).1.is_none()
    }
}

impl TenantSurvey {
    /// The counter for a `stream` without an owner.
    fn unowned(&mut self, stream: &StreamName) -> &mut u64 {
        if is_of_person(stream) {
            return &mut self.unowned_people;
        }
        self.unowned_streams.entry(stream.category().to_owned()).or_default()
    }

    fn add_shared(&mut self, stream: &StreamName) {
        if !is_of_person(stream) {
            *self.shared_streams.entry(stream.category().to_owned()).or_default() += 1;
            return;
        }
        self.shared_people += 1;
        if self.shared_person_ids.len() < NAMED_MAX {
            self.shared_person_ids.push(stream.key().into_owned());
        }
    }
}

/// The stream that `event` assigns, and its new owner.
fn assignment_in(event: &RecordedEvent) -> Option<(StreamName, String)> {
    if &*event.name != ASSIGNED {
        return None;
    }
    let payload: serde_json::Value = serde_json::from_slice(&event.payload).ok()?;
    let stream = StreamName::from_stored(payload["stream"].as_str()?);
    Some((stream, payload["tenant"].as_str()?.to_owned()))
}

fn is_of_person(stream: &StreamName) -> bool {
    stream.category() == "catga.person"
}

fn hash(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}
