//! Loads what a node has exported, and replays its command or its saga.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_runtime::{
    Builder, CallOptions, Incident, IncidentOutcome, IncidentRun, Incidents, Memory, Node,
    payload_json, unrecorded,
};
use catga_vocabulary::{
    Command, Condition, DomainError, Fault, Layer, NewEvent, Position, RecordedEvent, Service,
    Staged, Timestamp,
};
use serde_json::Value;

use crate::encoded_event::reader;
use crate::personal::NoCipher;
use crate::then::numbered;
use crate::{Given, Then, VirtualHost, block_on};

/// Incidents of a running system.
impl Given {
    /// Loads an incident file, from the dashboard's "Export as a test" or the commands `sagas export` and
    /// `events export`. A relative path begins at the package of the test.
    ///
    /// Its events keep their versions, positions, times and callers. The test gets the time, the caller and the tenant
    /// of the command before which they end, or else the time of the last one.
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
        let Incident { saga, events, outcome } = match read(path) {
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
        if let Some(outcome) = outcome {
            self = self.at(outcome.at);
            self.context.principal.clone_from(&outcome.principal);
            self.context.tenant.clone_from(&outcome.tenant);
            self.context.correlation.clone_from(&outcome.correlation);
            self.outcome = Some(Arc::new(outcome));
        }
        self.run = saga.map(Arc::new).or(self.run);
        self
    }

    /// Starts `builder` in memory with the given events, and sends `command` to that node. Unlike [`when`](Self::when),
    /// it suits a service with a `Table`, `States`, `People` or a `NodeHandle`. No subscriber, job or saga runs.
    ///
    /// ```no_run
    /// # fn example(builder: catga::Builder, transfer: impl catga::Command<Reply = ()>) {
    /// catga_testkit::given().incident("tests/incidents/a-1.json").when_sent_to(builder, transfer).then_as_recorded();
    /// # }
    /// ```
    ///
    /// An incident has no keys. So its people count as erased, except those whose data its command has recorded. The
    /// hashes of a blind index differ, so check such events with `then_events`. The events get new positions, and the
    /// caller has only the [grants](Self::grants) that the test sets. The result shows no conditions and no jobs.
    ///
    /// # Panics
    /// If the builder cannot start, and in an asynchronous test.
    #[must_use = "nothing is checked yet: go on with `.then_…`"]
    #[track_caller]
    pub fn when_sent_to<C: Command, E: Layer, H: Layer>(
        &self,
        builder: Builder<Memory, E, H>,
        command: C,
    ) -> Then<C::Reply, C::Error> {
        let sent = block_on(async {
            let host = VirtualHost::new(1);
            host.set_wall(self.now());
            let builder = builder.host(host.clone()).personal_data(NoCipher);
            let node = builder.start_for_incident().await.map_err(|error| error.to_string())?;
            self.give_to(&node).await.map_err(|fault| fault.to_string())?;
            let given_upto = node.position();
            host.set_wall(self.now());
            Incidents(&node).take_loaded();
            let answer = node.send(command).context(self.context.clone()).await;
            let loaded = Incidents(&node).take_loaded();
            let events =
                events_after(&node, given_upto).await.map_err(|fault| fault.to_string())?;
            node.shutdown().await;
            Ok::<_, String>((answer, events, loaded))
        });
        let (answer, events, loaded) = match sent {
            Ok(sent) => sent,
            Err(why) => panic!("the node of the test has failed: {why}"),
        };
        let mut then = self.then(&format!("`{}`", C::NAME), answer, Staged::default());
        then.has_tx = false;
        then.given.readers.fallback = Some(reader::<C>());
        then.staged.events.extend(events.iter().map(unrecorded));
        let absent =
            loaded.into_iter().filter(|stream| self.past.of_stream(stream).next().is_none());
        then.staged.conditions.extend(absent.map(|stream| Condition::StreamAbsent { stream }));
        then
    }

    /// Records the given events on `node`, and lets its read models fold them.
    async fn give_to(&self, node: &Node) -> Result<(), Fault> {
        Incidents(node).record(self.past.events()).await?;
        if let Some(outcome) = &self.outcome {
            let erased = &people_in(self.past.events()) - &people_in(&outcome.events);
            Incidents(node).mark_erased(&erased).await?;
        }
        // Virtual time advances only when all tasks wait.
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(())
    }

    /// Replays the saga of the [incident](Self::incident) with the service that `make` returns. No step runs.
    ///
    /// So it does not reproduce a step that keeps failing, or a rejected compensation. It may take code that is not
    /// deterministic for the change of a new release; `with_every_fault` finds such code.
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

/// The check of an incident.
impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Checks that the command has the outcome that the [incident](Given::incident) has recorded: the same events, or a
    /// rejection with the same code.
    ///
    /// The file lacks the secrets of its journal. So any id of `tx.new_id()` equals any other, and `Personal` values are
    /// compared by their person.
    ///
    /// # Panics
    /// If the outcome differs, or the file has none. The message lists both outcomes.
    #[track_caller]
    pub fn then_as_recorded(self) -> Self {
        let Some(outcome) = &self.given.outcome else {
            panic!(
                "there is no recorded outcome: export the incident with `--before`, and load it with `incident`. An \
                 export has no outcome if some of the command's events or saga steps are forgotten"
            )
        };
        let describe = |event: &NewEvent| describe_without_secrets(event, outcome.at);
        let expected: Vec<_> =
            outcome.events.iter().map(|event| describe(&unrecorded(event))).collect();
        let replayed: Vec<_> = self.events().iter().map(describe).collect();
        let code = self.rejection().map(DomainError::code);
        let (expected_answer, has_answer) = match outcome.code.as_deref() {
            Some(recorded) => (format!("the rejection `{recorded}`"), code == Some(recorded)),
            None if outcome.is_rejection => ("a rejection".to_owned(), code.is_some()),
            None => ("a reply".to_owned(), self.answer.is_ok()),
        };
        assert!(
            has_answer && expected == replayed,
            "then_as_recorded, after {}:\n  the incident has {expected_answer} and\n{}  the test has recorded\n{}  and it \
             {}\n  {}",
            self.name,
            numbered(expected.into_iter()),
            numbered(replayed.into_iter()),
            self.answered(),
            self.how_to_export_more(outcome)
        );
        self
    }

    /// Names the streams that the handler has found absent, and that the export may have left out.
    fn how_to_export_more(&self, outcome: &IncidentOutcome) -> String {
        let mut lacking = BTreeSet::new();
        for condition in &self.staged.conditions {
            if let Condition::StreamAbsent { stream } = condition
                && outcome.events.iter().all(|event| event.meta.stream != *stream)
                && without_new_ids(stream.to_string(), outcome.at) == stream.to_string()
            {
                lacking.insert(format!("`{stream}`"));
            }
        }
        let all = "A read model may need `--all-streams`, which exports the data of all tenants.";
        if lacking.is_empty() {
            return format!(
                "Check that the command and its handler are those of the incident. {all}"
            );
        }
        format!(
            "The handler has read streams that the file lacks: {}. Export again, and name those that exist after \
             `events export`, or under \"Further streams\" in the dashboard. {all}",
            lacking.into_iter().collect::<Vec<_>>().join(", ")
        )
    }
}

/// Describes an event of a command at the time `at`, without its ciphertexts and the ids that the command has generated.
fn describe_without_secrets(event: &NewEvent, at: Timestamp) -> String {
    let mut payload = payload_json(&event.payload);
    take_ciphertexts(&mut payload, &mut BTreeSet::new());
    payload.sort_all_objects();
    let boundary = event.boundary().map(|boundary| format!(" ({boundary:?})")).unwrap_or_default();
    without_new_ids(format!("`{}` in {} {payload}{boundary}", event.name, event.stream), at)
}

/// Replaces the ids in `text` that a command at the time `at` has generated.
fn without_new_ids(mut text: String, at: Timestamp) -> String {
    // A generated id is a UUID of version 7, which begins with the time of its command.
    let time = format!("{:012x}", at.as_millis());
    let with_hyphens = format!("{}-{}-7", &time[..8], &time[8..]);
    for (start, length) in [(with_hyphens, 36), (format!("{time}7"), 32)] {
        while let Some(found) = text.find(&start)
            && text.is_char_boundary(found + length)
        {
            text.replace_range(found..found + length, "NEW-ID");
        }
    }
    text
}

/// The stored ids of the people whose data is in `events`.
fn people_in(events: &[RecordedEvent]) -> BTreeSet<String> {
    let mut people = BTreeSet::new();
    for event in events {
        take_ciphertexts(&mut payload_json(&event.payload), &mut people);
    }
    people
}

/// Removes the ciphertext of each `Personal` in `value`, and adds its person to `people`.
fn take_ciphertexts(value: &mut Value, people: &mut BTreeSet<String>) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| take_ciphertexts(item, people)),
        Value::Object(fields) => {
            if let Some(person) = fields.get("person").and_then(Value::as_str).map(str::to_owned)
                && fields.len() == 2
                && fields.remove("encrypted").is_some()
            {
                people.insert(person);
            }
            fields.values_mut().for_each(|field| take_ciphertexts(field, people));
        }
        _ => {}
    }
}

/// The events of the program that `node` has recorded after `position`.
pub(crate) async fn events_after(
    node: &Node,
    position: Position,
) -> Result<Vec<RecordedEvent>, Fault> {
    let mut reader = node.events().all_tenants().after(position);
    let mut events = Vec::new();
    loop {
        let page = reader.page(1000).await?;
        events.extend(page.events.into_iter().filter(Incident::includes));
        if !page.has_more {
            return Ok(events);
        }
        reader = reader.resume(page.next);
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
