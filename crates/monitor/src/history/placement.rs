//! Places the effects of a tree.
//!
//! The recorded cause is flat: a step names the first command, and so does the step of a child. So a step is placed by
//! the stream of its saga, a child by its parent, and a job by the effect that wrote its record.

mod sagas;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use catga_operator_api::history::{
    Cause, CauseEffect, CauseEvent, CauseKind, CauseState, CauseTree, Gap, Remote,
};
use catga_runtime::{
    Actor, Delivered, EventReader, HistoryCursor, Node, PlannedStep, SagaState, Trail, Trails,
};
use catga_vocabulary::{
    Fault, MessageId, Offset, Position, RecordedEvent, StreamName, TraceContext,
};

use super::job::job_of;

/// The most events of one effect that become causes, beside the event that was asked for.
const EVENTS_MAX: usize = 100;

/// The most characters of an error.
const ERROR_CHARS: usize = 300;

/// An index into [`Placement::causes`].
type Index = usize;

pub(super) struct Placement<'n> {
    node: &'n Node,
    readers: Vec<EventReader>,
    /// Effects up to this offset were on earlier pages.
    after: Offset,
    /// The event or the effect whose tree was asked for.
    asked: HistoryCursor,
    /// The offset of the effect that is being placed.
    offset: Offset,
    causes: Vec<Cause>,
    /// The causes that this page has begun or changed, some of them repeatedly.
    changed: Vec<Index>,
    /// The cause to which each effect belongs, and its events.
    effects: BTreeMap<MessageId, (Index, Vec<Index>)>,
    /// The offset of each event, and its deliveries that have an effect.
    events: BTreeMap<Index, (Offset, Vec<String>)>,
    /// The jobs that have not run, by their names, with the offsets of their transactions.
    sends: HashMap<String, (Index, Offset)>,
    sagas: BTreeMap<StreamName, Run>,
    /// The step that begins each child, by its command and its key.
    children: BTreeMap<(String, String), Index>,
    tree: CauseTree,
}

/// The current run of a saga.
struct Run {
    saga: Index,
    plans: BTreeMap<u32, PlannedStep>,
    /// The steps and their compensations.
    steps: BTreeMap<(u32, bool), Index>,
}

impl<'n> Placement<'n> {
    pub(super) async fn new(
        node: &'n Node,
        asked: HistoryCursor,
        after: Offset,
    ) -> Result<Self, Fault> {
        Ok(Self {
            node,
            readers: Trails(node).readers().await?,
            after,
            asked,
            offset: Offset::ZERO,
            causes: Vec::new(),
            changed: Vec::new(),
            effects: BTreeMap::new(),
            events: BTreeMap::new(),
            sends: HashMap::new(),
            sagas: BTreeMap::new(),
            children: BTreeMap::new(),
            tree: CauseTree::default(),
        })
    }

    /// The number of effects on this page.
    pub(super) fn shown(&self) -> usize {
        self.tree.effects.len()
    }

    pub(super) fn gap(&mut self, gap: Gap) {
        if !self.tree.gaps.contains(&gap) {
            self.tree.gaps.push(gap);
        }
    }

    /// Places the next effect. Returns true if other effects may name it as their cause.
    pub(super) fn add(&mut self, trail: &Trail) -> bool {
        let effect = &trail.effect;
        self.offset = effect.offset;
        if effect.has_forgotten {
            self.gap(Gap::Forgotten);
        }
        let sagas = self.node.sagas();
        let mut of_sagas = Vec::new();
        let mut events = Vec::new();
        for event in &effect.events {
            match sagas.decode(event) {
                Some(decoded) => of_sagas.push((event, decoded)),
                None if event.meta.stream.category() == "catga.import" => {}
                None => events.push(event),
            }
        }
        // A parent plans the step before its child is placed.
        of_sagas.sort_by_key(|(_, decoded)| decoded.parent.is_some());
        let cause = effect.metadata.causation.and_then(|id| self.effects.get(&id)).cloned();
        let (parent, causing_events) = cause.unzip();
        let is_root = self.causes.is_empty();
        let known_sagas = self.sagas.len();
        let mut owner = self.background_work(trail, parent, &causing_events.unwrap_or_default());
        for (event, decoded) in of_sagas {
            let changed = self.saga_event(event, decoded, owner.or(parent));
            // The result of a command is the first event of its saga in the effect of that command.
            owner.get_or_insert(changed);
        }
        let of_record = trail.sagas.iter().find_map(|saga| Some(self.sagas.get(saga)?.saga));
        let is_gone = effect.has_forgotten && events.is_empty();
        let of_forgotten = if is_gone { parent } else { None };
        let owner = owner.or(of_record).or(of_forgotten).unwrap_or_else(|| {
            let kind = if is_gone { CauseKind::Forgotten } else { CauseKind::Command };
            let state = if effect.is_rejection { CauseState::Rejected } else { CauseState::Done };
            self.push(parent, Cause { kind, state, ..Cause::default() })
        });
        self.name_command(owner, &trail.actor);
        let events = self.add_events(owner, &events);
        for (name, command) in &trail.sends {
            let send = self.push(Some(owner), named(CauseKind::Send, command, CauseState::Open));
            self.causes[send].detail = Some(name.clone());
            self.causes[send].position = None;
            self.causes[send].began = Some(effect.at.to_string());
            if let Some((replaced, _)) = self.sends.insert(name.clone(), (send, effect.offset)) {
                self.change(replaced).state = CauseState::Dropped;
            }
        }
        if effect.offset > self.after {
            let position = self.position(effect.offset);
            let owner = self.causes[owner].id.clone();
            self.tree.effects.push(describe_effect(trail, position, owner));
        }
        let may_cause = is_root
            || effect.has_forgotten
            || self.sagas.len() > known_sagas
            || !(events.is_empty() && trail.sends.is_empty() && !trail.sagas.is_empty());
        self.effects.insert(effect.id, (owner, events));
        may_cause
    }

    /// The job, the delivery or the copy that has recorded the effect.
    fn background_work(
        &mut self,
        trail: &Trail,
        parent: Option<Index>,
        events: &[Index],
    ) -> Option<Index> {
        match &trail.actor {
            Actor::Send { name, is_done } => {
                let known = self.sends.get(name).map(|(send, _)| *send);
                let send = known.unwrap_or_else(|| {
                    let kind = CauseKind::Send;
                    let detail = Some(name.clone());
                    self.push(parent, Cause { kind, detail, ..Cause::default() })
                });
                let cause = self.change(send);
                if *is_done {
                    let is_rejected = trail.effect.is_rejection;
                    cause.state = if is_rejected { CauseState::Rejected } else { CauseState::Done };
                    self.sends.remove(name);
                } else {
                    cause.state = CauseState::Failing;
                    *cause.failures.get_or_insert(0) += 1;
                }
                Some(send)
            }
            Actor::Subscriber(name) => {
                let reader = self.readers.iter().find(|reader| reader.name == name.as_str());
                let event = events.iter().copied().find(|event| {
                    let event_name = self.causes[*event].name.as_deref().unwrap_or_default();
                    reader.is_none_or(|reader| reader.events.contains(&event_name))
                        && !self.events[event].1.contains(name)
                });
                let delivery = named(CauseKind::Subscriber, name, CauseState::Done);
                let delivery = self.push(event.or(parent), delivery);
                if let Some(event) = event {
                    self.events.entry(event).or_default().1.push(name.clone());
                    self.causes[delivery].id = delivery_id(&self.causes[event], name);
                }
                Some(delivery)
            }
            Actor::Copy { application, position } => {
                let position = position.map(|position| position.to_string());
                let remote = Some(Remote { application: Some(application.clone()), position });
                Some(self.push(parent, Cause { kind: CauseKind::Copy, remote, ..Cause::default() }))
            }
            Actor::Command(_) | Actor::Call { .. } => None,
        }
    }

    /// Adds what the idempotency key and the caller tell about the first effect of a cause.
    fn name_command(&mut self, owner: Index, actor: &Actor) {
        let cause = &mut self.causes[owner];
        if let Actor::Command(command) | Actor::Call { command, .. } = actor
            && cause.kind == CauseKind::Command
        {
            cause.name.clone_from(command);
        }
        let is_root = owner == 0;
        if is_root && let Actor::Call { application, .. } = actor {
            cause.remote = Some(Remote { application: application.clone(), position: None });
            if cause.kind == CauseKind::Command {
                cause.kind = CauseKind::Call;
            }
        }
    }

    /// Places the first events of an effect, and returns them. The event that was asked for is placed even if it is a
    /// later one. Deliveries are matched with the returned events by their order, so it is returned only if none of its
    /// readers reads an event that is left out before it.
    fn add_events(&mut self, owner: Index, events: &[&RecordedEvent]) -> Vec<Index> {
        let (first, later) = events.split_at(events.len().min(EVENTS_MAX));
        let mut placed: Vec<_> = first.iter().map(|event| self.event(owner, event)).collect();
        if !later.is_empty() {
            self.gap(Gap::MoreEvents);
        }
        if self.offset == self.asked.position().offset
            && let Some(at) =
                later.iter().position(|event| Some(event.meta.index) == self.asked.index())
        {
            let asked = self.event(owner, later[at]);
            let is_ambiguous = self.readers.iter().any(|reader| {
                let reads = |event: &&RecordedEvent| reader.events.contains(&&*event.name);
                reads(&later[at]) && later[..at].iter().any(reads)
            });
            if !is_ambiguous {
                placed.push(asked);
            }
        }
        placed
    }

    fn event(&mut self, owner: Index, event: &RecordedEvent) -> Index {
        let meta = &event.meta;
        let cause = named(CauseKind::Event, &event.name, CauseState::Done);
        let stream = meta.stream.to_string();
        let version = meta.version;
        let index = meta.index;
        let event = Some(CauseEvent { stream, version, index });
        let index = self.push(Some(owner), Cause { event, ..cause });
        self.events.insert(index, (self.offset, Vec::new()));
        index
    }

    /// Adds what has no effect: deliveries without a transaction, and the state of jobs and sagas that wait.
    pub(super) async fn finish(mut self, is_complete: bool) -> Result<CauseTree, Fault> {
        let trails = Trails(self.node);
        for (name, (send, sent_at)) in BTreeMap::from_iter(std::mem::take(&mut self.sends)) {
            match trails.send(&name, sent_at).await? {
                Some(state) => show(trails, &mut self.causes[send], state),
                None if is_complete => self.causes[send].state = CauseState::Dropped,
                None => {}
            }
            self.changed.push(send);
        }
        for stream in self.sagas.keys().cloned().collect::<Vec<_>>() {
            let Some(open) = trails.saga(&stream).await? else { continue };
            if !is_complete {
                continue;
            }
            let Some(reason) = open.reason else { continue };
            let is_stuck = open.state == SagaState::Stuck;
            let state = if is_stuck { CauseState::Stuck } else { CauseState::Paused };
            let saga = self.sagas[&stream].saga;
            let step = open.blocked_step.and_then(|step| self.step(&stream, step, is_stuck));
            self.causes[step.unwrap_or(saga)].error = Some(short(&trails.shown(reason)));
            for blocked in step.into_iter().chain([saga]) {
                self.causes[blocked].state = state;
                self.changed.push(blocked);
            }
        }
        for index in BTreeSet::from_iter(self.changed) {
            let cause = &self.causes[index];
            self.tree.causes.push(cause.clone());
            let (Some((offset, recorded)), Some(event), Some(name)) =
                (self.events.get(&index), &cause.event, cause.name.as_deref())
            else {
                continue;
            };
            let stream = StreamName::from_stored(event.stream.as_str());
            for reader in self.readers.iter().filter(|reader| reader.events.contains(&name)) {
                if let Some(state) = reader.state(&stream, *offset, event.index)
                    && !recorded.iter().any(|name| name == reader.name)
                {
                    let mut delivery = named(CauseKind::Subscriber, reader.name, CauseState::Done);
                    delivery.id = delivery_id(cause, reader.name);
                    delivery.parent = Some(cause.id.clone());
                    show(trails, &mut delivery, state);
                    self.tree.causes.push(delivery);
                }
            }
        }
        Ok(self.tree)
    }

    fn push(&mut self, parent: Option<Index>, mut cause: Cause) -> Index {
        let index = self.causes.len();
        cause.id = index.to_string();
        // What has lost its cause to retention still belongs to the root.
        cause.parent = self.causes.get(parent.unwrap_or(0)).map(|parent| parent.id.clone());
        self.causes.push(cause);
        self.change(index);
        index
    }

    /// Notes that the present effect changes a cause.
    fn change(&mut self, index: Index) -> &mut Cause {
        if self.offset > self.after {
            self.changed.push(index);
        }
        self.causes[index].position = Some(self.position(self.offset));
        &mut self.causes[index]
    }

    fn position(&self, offset: Offset) -> String {
        Position { offset, ..self.node.position() }.to_string()
    }
}

fn describe_effect(
    trail @ Trail { effect, .. }: &Trail,
    position: String,
    cause: String,
) -> CauseEffect {
    let metadata = &effect.metadata;
    let text = |text: Option<&str>| text.map(str::to_owned);
    CauseEffect {
        position,
        cause,
        at: effect.at.to_string(),
        message_id: effect.id.to_string(),
        node: text(effect.node.as_deref()),
        principal: text(metadata.principal.as_deref()),
        job: job_of(trail),
        tenant: text(metadata.tenant.as_deref()),
        correlation: text(metadata.correlation.as_deref()),
        traceparent: metadata.trace.map(TraceContext::to_traceparent),
    }
}

fn named(kind: CauseKind, name: &str, state: CauseState) -> Cause {
    Cause { kind, name: Some(name.to_owned()), state, ..Cause::default() }
}

/// It is the same whether or not the delivery has an effect, which may be on a later page.
fn delivery_id(event: &Cause, subscriber: &str) -> String {
    format!("{}/{subscriber}", event.id)
}

fn show(trails: Trails<'_>, cause: &mut Cause, state: Delivered) {
    cause.state = match state {
        Delivered::Due => CauseState::Open,
        Delivered::Parked => CauseState::Parked,
        Delivered::Passed => CauseState::Done,
        Delivered::Discarded => CauseState::Dropped,
        Delivered::Failed { attempts, error, is_dead_letter } => {
            cause.failures = Some(attempts);
            cause.error = Some(short(&trails.shown(error)));
            if is_dead_letter { CauseState::DeadLetter } else { CauseState::Failing }
        }
    };
}

fn short(error: &str) -> String {
    error.chars().take(ERROR_CHARS).collect()
}
