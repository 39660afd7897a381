use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use catga_virtual_host::START;
use catga_vocabulary::{EventMeta, Position, RecordedEvent, StreamName};

use super::event_type::{EventType, Part};
use super::fields::{FIELDS_MAX, describe, fields, unread};
use super::files::{StoredEvents, new_file, read_all};
use super::forms::missing;
use super::{Golden, Sample};
use crate::value::Value;

const ANSWERS: &str = "A recorded answer has no version: give a new field `#[serde(default)]`, and make any other \
                       change in a message with a new name";

/// Returns a message for each problem and each written file.
pub(super) fn check(golden: &Golden) -> Vec<String> {
    if golden.types.is_empty() {
        return vec!["nothing is checked: add a `sample` of each event".to_owned()];
    }
    let mut found = Vec::new();
    let mut files = Vec::new();
    for file in read_all(&golden.dir) {
        match file {
            Ok(file) => files.push(file),
            Err(why) => found.push(why),
        }
    }
    let has_unusable = !found.is_empty();
    let mut wrong = BTreeSet::new();
    for file in &files {
        let faults = check_file(file, &golden.types);
        if !faults.is_empty() {
            wrong.insert(&file.file.event);
        }
        found.extend(faults);
    }
    found.extend(without_sample(golden));
    // An unusable file may be the one that seems to be missing.
    if !has_unusable {
        for (event, samples) in by_event(&golden.samples) {
            // Fixing a problem may change the event, and so the files that it needs.
            if !wrong.contains(&event.0) {
                found.extend(add_missing(golden, event, &samples, &files));
            }
        }
    }
    found
}

/// Checks that the current types read every sample and field of the file.
fn check_file(stored: &StoredEvents, types: &[EventType]) -> Vec<String> {
    let name = &*stored.file.event;
    let version = stored.file.version;
    let path = stored.path.display();
    let what = format!("`{name}` version {version}");
    // Several samples may have the same fault.
    let mut found = BTreeSet::new();
    let mut unread_fields = BTreeMap::new();
    for payload in &stored.payloads {
        let event = recorded(name, version, payload);
        let types: Vec<_> = types.iter().filter(|ty| (ty.reads)(&event)).copied().collect();
        let Some(first) = types.first() else {
            found.insert(format!(
                "{what} is read by no type: add its sample, or the aggregate or projection that folds it. While \
                 a history has such events, keep a type or a past schema for them; else delete {path}"
            ));
            continue;
        };
        let errors = types.iter().filter_map(|ty| Some((ty, ty.reread(&event).err()?)));
        let before = found.len();
        found.extend(errors.map(|(ty, error)| {
            let ty_name = ty.type_name;
            let fix = fix(ty, name, version);
            format!("{what} cannot be read as `{ty_name}` any more: {error}. {fix}")
        }));
        if found.len() > before {
            continue;
        }
        let count = (first.decode)(payload).map_or(0, |value| fields(&value).len());
        if count > FIELDS_MAX {
            found.insert(format!(
                "{what} has a sample with {count} fields, and at most {FIELDS_MAX} can be checked: use a smaller \
                 event in {path}"
            ));
            continue;
        }
        let unread = unread(&event, &types);
        unread_fields.extend(unread.iter().map(|field| (describe(field), *first)));
    }
    let intended = &stored.file.unread;
    let lost = unread_fields.iter().filter(|(field, _)| !intended.contains(field));
    found.extend(lost.map(|(field, ty)| {
        let last = field.rsplit('.').next().unwrap_or_default();
let fix = fix_lost(ty, name, version);
        format!(
            "{what} was written with `{field}`, and nothing reads it now: {}. If it is not needed any more, add \
             `\"unread\": [\"{field}\"]` to {path}",
            fix.replace("FIELD", last)
        )
    }));
    if found.is_empty() {
        let others = intended.iter().filter(|field| !unread_fields.contains_key(*field));
        found.extend(others.map(|field| {
            format!("{what} has `{field}` in the list `unread` of {path}, but it is read, or in no sample: remove it")
        }));
    }
    found.into_iter().collect()
}

/// Returns advice on how to make `ty` read an event again.
fn fix(ty: &EventType, name: &str, version: u32) -> String {
    if (ty.has_past)(name, version) {
        return "A past schema must stay as the events were written: correct it, or its `From`"
            .to_owned();
    }
    match version.cmp(&ty.version) {
        _ if matches!(ty.part, Part::Reply | Part::Rejection) => ANSWERS.to_owned(),
        Ordering::Less | Ordering::Equal if ty.part == Part::Message => {
            format!(
                "Keep version {version} as a past schema of a higher one: `#[command(past = …)]`"
            )
        }
        Ordering::Less => format!("Add a past schema of version {version}: `#[event(past = …)]`"),
        Ordering::Equal => format!(
            "Give a new field `#[serde(default)]`, and a renamed one `#[serde(alias = …)]`; or raise the version to \
             {} and keep the former shape as a past schema: `#[event(past = …)]`",
            version + 1
        ),
        Ordering::Greater => "A version never goes down: raise it again".to_owned(),
    }
}

/// Returns advice on how to make `ty` read a field again; FIELD stands for its name.
fn fix_lost(ty: &EventType, name: &str, version: u32) -> String {
    if (ty.has_past)(name, version) {
        return "add it to the past schema".to_owned();
    }
    if ty.part != Part::Event {
        return "keep the field, since other applications use it".to_owned();
    }
    let alias = "`#[serde(alias = \"FIELD\")]` on the field that took its place";
    if version < ty.version {
        format!("{alias}, or a past schema of version {version}")
    } else {
        format!("{alias}, or version {} and a past schema", version + 1)
    }
}

/// The event as a journal would return it, with an arbitrary stream and position.
fn recorded(name: &str, version: u32, payload: &[u8]) -> RecordedEvent {
    let stream = StreamName::from_stored("sample/1");
    RecordedEvent {
        name: name.into(),
        schema: version,
        payload: payload.to_vec().into(),
        tags: [].into(),
        meta: EventMeta::new(Position::default(), stream, 1, START),
    }
}

/// Reports the events that are folded and have no sample.
fn without_sample(golden: &Golden) -> Vec<String> {
    let mut found = Vec::new();
    for fold in &golden.folds {
        if fold.events.is_empty() {
            found.push(format!(
                "the {} names no events, so it cannot be checked: implement `visit_events`",
                fold.name
            ));
        }
        let has_sample = |ty: &EventType| golden.samples.iter().any(|sample| sample.ty.id == ty.id);
        let folded = golden.types.iter().filter(|ty| fold.events.contains(&ty.id));
        found.extend(folded.filter(|ty| !has_sample(ty)).map(|ty| {
            let name = ty.part.name_of(ty.name);
            let rust = ty.type_name;
            let (verb, call) = match ty.part {
                Part::Event => ("folds", format!("sample({rust} {{ … }})")),
                Part::Message => ("has", format!("message({rust} {{ … }})")),
                Part::Reply => ("has", "reply::<…>(…)".to_owned()),
                Part::Rejection => ("has", "rejection::<…>(…)".to_owned()),
            };
            format!("`{name}` has no sample, and the {} {verb} it: add `.{call}`", fold.name)
        }));
    }
    found
}

/// The samples by the name and the version of their events.
fn by_event(samples: &[Sample]) -> BTreeMap<(String, u32), Vec<&Sample>> {
    let mut events: BTreeMap<_, Vec<&Sample>> = BTreeMap::new();
    for sample in samples {
        let ty = sample.ty;
        events.entry((ty.part.name_of(ty.name), ty.version)).or_default().push(sample);
    }
    events
}

/// Adds missing samples to their file. Returns a message if the file was written, or needs to be.
fn add_missing(
    golden: &Golden,
    (name, version): (String, u32),
    samples: &[&Sample],
    files: &[StoredEvents],
) -> Option<String> {
    let own = |stored: &&StoredEvents| stored.file.event == name && stored.file.version == version;
    let stored: Vec<_> = files.iter().filter(own).flat_map(|file| file.payloads.clone()).collect();
    let payloads: Vec<_> = samples.iter().map(|sample| (&*sample.payload, sample.ty)).collect();
    let missing = missing(&payloads, &stored);
    if missing.is_empty() {
        return None;
    }
    let existing = files.iter().find(own).cloned();
    let is_new = existing.is_none();
    let mut file = existing.unwrap_or_else(|| new_file(&golden.dir, &name, version));
    let what = format!("`{name}` version {version}");
    let path = file.path.display().to_string();
    let lacks =
        if is_new { "has no file".to_owned() } else { format!("has a form that {path} lacks") };
    let ty = samples[0].ty;
    let fields_of = |payload: &[u8]| (ty.decode)(payload).map(|it| fields(&it)).unwrap_or_default();
    let known: BTreeSet<_> = stored.iter().flat_map(|it| fields_of(it)).collect();
    let added = missing
        .iter()
        .flat_map(|index| fields_of(payloads[*index].0))
        .find(|it| !known.contains(it));
    if ty.part == Part::Message
        && !is_new
        && let Some(field) = added
    {
        return Some(format!(
            "{what} has the new field `{}`, which an older callee would ignore: raise the version to {} and keep the \
             former shape as a past schema. If only the sample is new, delete {path}",
            describe(&field),
            version + 1
        ));
    }
    if !golden.writes {
        return Some(format!(
            "{what} {lacks}: run this test where `CI` is not set, and commit {path}, which it writes"
        ));
    }
    for index in missing {
        let (payload, ty) = payloads[index];
        file.push(payload, &(ty.decode)(payload).unwrap_or(Value::Nothing));
    }
    Some(match file.write() {
        Ok(()) => format!("{what} {lacks}: wrote it now. Commit {path}, and run the test again"),
        Err(error) => format!("{what} {lacks}, and it cannot be written: {path}: {error}"),
    })
}
