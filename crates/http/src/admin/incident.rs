//! Exports a run of a saga, or some streams, as an incident file for tests.

use std::collections::BTreeSet;

use axum::http::header;
use axum::response::IntoResponse;
use catga_runtime::{Incident, IncidentRun, Incidents, Node, StateError};
use catga_vocabulary::{FaultCode, Position, RecordedEvent, StreamName};

use super::history::names::stream_named;
use super::history::parameters::Parameters;
use super::history::rejection::Rejection;
use super::request::{AdminRequest, AdminRoute, Answer};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};

/// The most streams that a request names.
const STREAMS_MAX: usize = 100;

/// The least bytes that the file has for an event besides its payload.
const EVENT_BYTES_MIN: usize = 200;

pub(super) const ROUTES: &[AdminRoute] = &[(EXPORT, |request| Box::pin(export(request)))];

const EXPORT: BuiltIn = BuiltIn {
    path: "/cluster/incident",
    name: "ExportIncident",
    summary: "Exports the current run of a saga, or streams up to a position, as a file for tests",
    role: Some(Role::Reader),
    query: &[
        QueryParam::text("command", "The name of the saga's command"),
        QueryParam::text("key", "The key of the saga"),
        QueryParam::text("principal", "The caller to whom the key belongs, if it has one"),
        QueryParam::text("stream", "A stream, such as `order/17`; repeatable"),
        QueryParam::flag("all", "All streams of the program, of all tenants"),
        QueryParam::text(
            "position",
            "The streams end with this position; by default with the latest",
        ),
        QueryParam::text(
            "before",
            "The streams end before this position. Adds its outcome, and the streams that it has written",
        ),
    ],
    answer: "The incident file, of at most 32 MiB. Only `catga-testkit` reads it",
    reply: Reply::Object,
    ..BuiltIn::FOR_OPERATORS
};

/// What a request asks for.
struct Selection {
    /// The command, the key and the principal.
    saga: Option<(String, String, Option<String>)>,
    streams: Vec<String>,
    has_all_streams: bool,
    end: Option<End>,
}

/// Where the streams end.
#[derive(Clone, Copy)]
enum End {
    At(Position),
    Before(Position),
}

async fn export(request: &mut AdminRequest) -> Answer {
    let selection = Selection::of(request.query.clone())?;
    super::history::try_catch_up(&request.node).await;
    let incident = Box::pin(selection.read(&request.node)).await?;
    let file = request.state.scans.run(move |_| async move { incident.encode() }).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], file.ok_or_else(too_large)?).into_response())
}

impl Selection {
    fn of(mut query: Parameters) -> Result<Self, Rejection> {
        let position = |text: &str| {
            text.trim().parse::<Position>().map_err(|error| format!("`{text}` is {error}"))
        };
        let command = query.text("command");
        let key = query.text_or_empty("key").filter(|key| command.is_some() || !key.is_empty());
        let saga = (command, key, query.text("principal"));
        let streams = query.texts("stream");
        let has_all_streams = query.flag("all");
        let ends = ["position", "before"].map(|name| query.one(name, position));
        query.finish()?;
        let names_streams = has_all_streams || !streams.is_empty();
        let saga = match saga {
            (Some(command), Some(key), principal) => Some((command, key, principal)),
            (None, None, None) if names_streams || matches!(ends, [_, Some(_)]) => None,
            _ => {
                let why =
                    "give `command` and `key` of a saga, `before`, `all`, or at least one `stream`";
                return Err(Rejection::invalid("command", why));
            }
        };
        if streams.len() > STREAMS_MAX {
            return Err(Rejection::invalid("stream", format!("give at most {STREAMS_MAX}")));
        }
        let end = match ends {
            [Some(_), Some(_)] => return Err(Rejection::invalid("before", "excludes `position`")),
            [position, before] => position.map(End::At).or(before.map(End::Before)),
        };
        match end {
            Some(end) if saga.is_some() && !names_streams => {
                let name = if matches!(end, End::At(_)) { "position" } else { "before" };
                Err(Rejection::invalid(name, "applies to streams; a saga is exported as it is now"))
            }
            _ => Ok(Self { saga, streams, has_all_streams, end }),
        }
    }

    async fn read(&self, node: &Node) -> Result<Incident, Rejection> {
        let saga = match &self.saga {
            Some((command, key, principal)) => {
                Some(run(node, command.trim(), key, principal.as_deref()).await?)
            }
            None => None,
        };
        let applied = node.position();
        let bound = self.end.unwrap_or(End::At(applied));
        let (End::At(end) | End::Before(end)) = bound;
        node.events().all_tenants().before(end).check_places()?;
        if end.offset > applied.offset {
            let what =
                format!("nothing is recorded at {end}: this node has applied up to {applied}");
            return Err(Rejection::Missing(what));
        }
        if matches!(bound, End::At(_)) {
            let before = Position { offset: end.offset.next(), ..end };
            let events = self.events(node, BTreeSet::new(), before).await?;
            return Ok(Incident { saga, events, outcome: None });
        }
        let outcome = Incidents(node).outcome(end.offset).await?;
        let recorded = outcome.iter().flat_map(|outcome| &outcome.events);
        let written = recorded.map(|event| event.meta.stream.clone()).collect();
        Ok(Incident { saga, events: self.events(node, written, end).await?, outcome })
    }

    /// The events before `before` of the selected streams, and of `streams`.
    async fn events(
        &self,
        node: &Node,
        mut streams: BTreeSet<StreamName>,
        before: Position,
    ) -> Result<Vec<RecordedEvent>, Rejection> {
        let all = || node.events().all_tenants();
        for name in &self.streams {
            let stream = stream_named(node, name).await?;
            if all().stream_named(stream.clone()).page(1).await?.events.is_empty() {
                return Err(StateError::NoStream { stream }.into());
            }
            streams.insert(stream);
        }
        let readers = if self.has_all_streams {
            vec![all()]
        } else {
            streams.iter().map(|stream| all().stream_named(stream.clone())).collect()
        };

        let mut found = Vec::new();
        let mut begun = BTreeSet::new();
        let mut bytes = 0;
        for reader in readers {
            let mut events = reader.before(before);
            loop {
                let page = events.page(usize::MAX).await?;
                for event in page.events {
                    if Incident::includes(&event) || streams.contains(&event.meta.stream) {
                        bytes += event.payload.len() + EVENT_BYTES_MIN;
                        let is_first = begun.insert(event.meta.stream.clone());
                        found.push(Incidents(node).with_owner(event, is_first).await?);
                    }
                }
                if bytes > Incident::BYTES_MAX {
                    return Err(too_large());
                }
                if !page.has_more {
                    break;
                }
                events = events.resume(page.next);
            }
        }
        found.sort_by_key(|event| (event.meta.position.offset, event.meta.index));
        Ok(found)
    }
}

async fn run(
    node: &Node,
    command: &str,
    key: &str,
    principal: Option<&str>,
) -> Result<IncidentRun, Rejection> {
    let export = async |principal| node.sagas().get(command, key, principal).export().await;
    Ok(match export(principal).await {
        // The parameter cannot tell the empty principal from none.
        Err(fault) if fault.code() == FaultCode::NotFound && principal.is_none() => {
            export(Some("")).await.map_err(|_| fault)?
        }
        run => run?,
    })
}

fn too_large() -> Rejection {
    let limit = Incident::BYTES_MAX >> 20;
    let why =
        format!("the file would exceed {limit} MiB; choose fewer streams, or an earlier position");
    Rejection::invalid("stream", why)
}
