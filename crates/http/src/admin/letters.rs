//! Lists, counts, retries and discards the dead letters of subscribers, bridges, tables and jobs.

use std::cmp::Reverse;

use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use catga_operator_api::dead_letters::{DeadLetter, DeadLetterGroup};
use catga_operator_api::{List, Page};
use catga_runtime::{Letter, LetterGroup, LetterKind, Letters, Node};
use catga_vocabulary::{Fault, FaultCode};

use super::request::{AdminRequest, AdminRoute, Answer, FROM, LIMIT, found, page};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LIST, |request| Box::pin(list(request))),
    (CAUSES, |request| Box::pin(causes(request))),
    (SHOW, |request| Box::pin(show(request))),
    (RETRY, |request| Box::pin(retry(request))),
    (DISCARD, |request| Box::pin(discard(request))),
];

/// How the id of a job begins. The rest is its name, which may contain a key.
const JOB_PREFIX: &str = "send:";

const KIND: QueryParam = QueryParam::text(
    "kind",
    "Only these kinds, separated by commas: `subscriber`, `outbox`, `inbox`, `table` or `send`",
);

const SOURCE: QueryParam = QueryParam::text(
    "source",
    "Only those of the subscriber, bridge, table or command of this name",
);

const CAUSE: QueryParam =
    QueryParam::text("cause", "Only those whose cause contains this text. Not for a viewer");

const WHOLE_CAUSE: QueryParam = QueryParam::text(
    "wholeCause",
    "Only those with exactly this cause, as their group has it. Not for a viewer",
);

const ID: QueryParam =
    QueryParam::text("id", "Replaces the id in the path, where a proxy may decode or refuse `%2F`");

const VERSION: QueryParam = QueryParam::count(
    "version",
    "The `version` of the dead letter; the status is 409 if it has changed or another request is unfinished",
);

const FORCE: QueryParam = QueryParam::flag(
    "force",
    "Discards it although an attempt may be running, which may still complete. Not with `version`",
);

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/letters",
    name: "ListLetters",
    summary: "Lists the dead letters of subscribers, bridges, tables and sends",
    role: Some(Role::Viewer),
    query: &[KIND, SOURCE, CAUSE, WHOLE_CAUSE, FROM, LIMIT],
    answer: "A page: those of subscribers and bridges, then of tables, then of sends. A viewer gets no page that begins at a send",
    reply: Reply::Named(named!(Page<DeadLetter>, "CatgaLetters")),
    ..BuiltIn::FOR_OPERATORS
};

const CAUSES: BuiltIn = BuiltIn {
    path: "/cluster/letters/causes",
    name: "CountLetters",
    summary: "Counts all dead letters by source and cause",
    query: &[KIND, SOURCE, CAUSE, WHOLE_CAUSE],
    answer: "The groups, the largest first. A viewer gets one for each source",
    reply: Reply::Named(named!(List<DeadLetterGroup>, "CatgaLetterGroups")),
    ..LIST
};

const SHOW: BuiltIn = BuiltIn {
    path: "/cluster/letters/{id}",
    name: "ShowLetter",
    summary: "Shows a dead letter",
    params: &[("id", "The id of the dead letter, as the list has it")],
    query: &[ID],
    answer: "The dead letter. For an event that was discarded lately, the status is 410 in place of 404",
    reply: Reply::Named(named!(DeadLetter, "CatgaLetter")),
    role: Some(Role::Reader),
    ..LIST
};

const RETRY: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/letters/{id}/retry",
    name: "RetryLetter",
    summary: "Gives a dead letter a new set of attempts",
    role: Some(Role::Operator),
    query: &[ID, VERSION],
    status: "202",
    answer: "The request is recorded",
    reply: Reply::Empty,
    ..SHOW
};

const DISCARD: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/letters/{id}",
    name: "DiscardLetter",
    summary: "Discards a dead letter; the status is 409 while an attempt may be running",
    query: &[ID, VERSION, FORCE],
    ..RETRY
};

fn letter_reply(letter: Letter, is_viewer: bool) -> DeadLetter {
    let cause = letter.cause();
    let reply = DeadLetter {
        id: (!is_viewer || letter.kind != LetterKind::Send).then_some(letter.id),
        kind: letter.kind.as_str().to_owned(),
        source: letter.source,
        message: letter.message,
        stream: None,
        attempts: letter.attempts,
        error: None,
        cause: None,
        at: letter.at,
        waiting: letter.waiting,
        version: None,
        running: letter.running,
        retrying: letter.retrying,
        discarding: letter.discarding,
        held: letter.held,
    };
    if is_viewer {
        return reply;
    }
    DeadLetter {
        stream: letter.stream.map(|stream| stream.as_str().to_owned()),
        error: Some(letter.error),
        cause: Some(cause),
        version: Some(letter.version),
        ..reply
    }
}

fn group_reply(group: LetterGroup) -> DeadLetterGroup {
    DeadLetterGroup {
        kind: group.kind.as_str().to_owned(),
        source: group.source,
        cause: group.cause,
        count: group.count,
        waiting: group.waiting,
        retrying: group.retrying,
        discarding: group.discarding,
        held: group.held,
        error: Some(group.error),
        first: group.first,
        last: group.last,
    }
}

/// Joins the groups of each source, and leaves out their texts.
fn for_viewer(groups: Vec<DeadLetterGroup>) -> Vec<DeadLetterGroup> {
    let mut items = Vec::<DeadLetterGroup>::new();
    for group in groups {
        let is_same = |joined: &&mut DeadLetterGroup| {
            joined.kind == group.kind && joined.source == group.source
        };
        let Some(joined) = items.iter_mut().find(is_same) else {
            items.push(DeadLetterGroup { cause: None, error: None, ..group });
            continue;
        };
        joined.count += group.count;
        joined.waiting += group.waiting;
        joined.retrying += group.retrying;
        joined.discarding += group.discarding;
        joined.held |= group.held;
        joined.first = joined.first.into_iter().chain(group.first).min();
        joined.last = joined.last.max(group.last);
    }
    items.sort_by_key(|group| Reverse(group.count));
    items
}

/// The parameters that select dead letters.
struct Filter {
    kinds: Vec<LetterKind>,
    source: Option<String>,
    cause: Option<String>,
    whole_cause: Option<String>,
}

impl Filter {
    fn read(request: &mut AdminRequest) -> Self {
        let kind = |name: &str| {
            let found = LetterKind::ALL.iter().find(|kind| kind.as_str() == name);
            found.copied().ok_or_else(|| {
                "expected `subscriber`, `outbox`, `inbox`, `table` or `send`".to_owned()
            })
        };
        let kinds = request.query.one(KIND.name, |names| names.split(',').map(kind).collect());
        Self {
            kinds: kinds.unwrap_or_default(),
            source: request.query.text(SOURCE.name),
            cause: request.query.text(CAUSE.name),
            whole_cause: request.query.text_or_empty(WHOLE_CAUSE.name),
        }
    }

    /// Refuses a filter by which a viewer could guess errors.
    fn check_for_viewer(&self) -> Result<(), Fault> {
        if self.cause.is_some() || self.whole_cause.is_some() {
            return Err(Fault::invalid("a viewer cannot filter by cause"));
        }
        Ok(())
    }

    fn letters<'a>(&'a self, node: &'a Node) -> Letters<'a> {
        let mut letters = node.letters().with_kinds(&self.kinds);
        if let Some(source) = &self.source {
            letters = letters.with_source(source);
        }
        if let Some(cause) = &self.cause {
            letters = letters.with_cause(cause);
        }
        if let Some(cause) = &self.whole_cause {
            letters = letters.with_whole_cause(cause);
        }
        letters
    }
}

async fn list(request: &mut AdminRequest) -> Answer {
    let filter = Filter::read(request);
    let (from, limit) = page(&mut request.query);
    let is_viewer = request.checked()?.is_viewer();
    if is_viewer {
        filter.check_for_viewer()?;
        // By trying beginnings of pages, a viewer could guess the names of jobs.
        if from.starts_with(JOB_PREFIX) {
            return Err(Fault::invalid("a viewer cannot begin a page at a job").into());
        }
    }

    let page = filter.letters(&request.node).list(&from, limit).await?;
    found(&Page {
        items: page.items.into_iter().map(|letter| letter_reply(letter, is_viewer)).collect(),
        next: page.next.filter(|next| !(is_viewer && next.starts_with(JOB_PREFIX))),
    })
}

async fn causes(request: &mut AdminRequest) -> Answer {
    let filter = Filter::read(request);
    let is_viewer = request.checked()?.is_viewer();
    if is_viewer {
        filter.check_for_viewer()?;
    }

    let counted = filter.letters(&request.node).groups().await?;
    let groups = counted.into_iter().map(group_reply).collect();
    found(&List { items: if is_viewer { for_viewer(groups) } else { groups } })
}

async fn show(request: &mut AdminRequest) -> Answer {
    let id = id(request);
    let request = request.checked()?;
    let letters = request.node.letters();
    if let Some(letter) = letters.get(&id).await? {
        return found(&letter_reply(letter, request.is_viewer()));
    }
    // Read second, so that it has the discard that has removed the dead letter.
    if letters.was_discarded(&id).await? {
        let why = format!("{id} is not a dead letter; it was discarded");
        return request.problem(StatusCode::GONE, FaultCode::NotFound, &why);
    }
    Err(missing(&id).into())
}

async fn retry(request: &mut AdminRequest) -> Answer {
    let version = version(request);
    let id = id(request);
    let letters = request.checked()?.node.letters();
    match version {
        Some(version) => letters.retry_version(&id, version).await?,
        None => letters.retry(&id).await?,
    }
    Ok(StatusCode::ACCEPTED.into_response())
}

async fn discard(request: &mut AdminRequest) -> Answer {
    let version = version(request);
    let is_forced = request.query.flag(FORCE.name);
    let id = id(request);
    let letters = request.checked()?.node.letters();
    match version {
        Some(_) if is_forced => {
            return Err(Fault::invalid("give `force` or `version`, not both").into());
        }
        None if is_forced => letters.force_discard(&id).await?,
        Some(version) => letters.discard_version(&id, version).await?,
        // `Letters::discard` would not tell the operator that the dead letter is gone, or that an attempt may run.
        None => {
            let version = letters.get(&id).await?.ok_or_else(|| missing(&id))?.version;
            letters.discard_version(&id, version).await?;
        }
    }
    Ok(StatusCode::ACCEPTED.into_response())
}

fn id(request: &mut AdminRequest) -> String {
    request.query.text(ID.name).unwrap_or_else(|| request.param("id"))
}

fn version(request: &mut AdminRequest) -> Option<u64> {
    let parse = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a version"));
    request.query.one(VERSION.name, parse)
}

fn missing(id: &str) -> Fault {
    let message = format!("{id} is not a dead letter; it may have been retried or discarded");
    Fault::new(FaultCode::NotFound, message)
}
