//! Exports a run of a saga, or some streams, as an incident file for tests.

use axum::http::header;
use axum::response::IntoResponse;
use catga_runtime::{Incident, IncidentRun, Node, StateError};
use catga_vocabulary::{FaultCode, Position, RecordedEvent};

use super::history::names::stream_named;
use super::history::parameters::Parameters;
use super::history::rejection::Rejection;
use super::request::{AdminRequest, AdminRoute, Answer};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};

/// The most streams of one file.
const STREAMS_MAX: usize = 100;

/// The least bytes that the file has for an event besides its payload.
const EVENT_BYTES_MIN: usize = 200;

pub(super) const ROUTES: &[AdminRoute] = &[(EXPORT, |it| Box::pin(export(it)))];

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
        QueryParam::text(
            "position",
            "The streams end with this position; by default with the latest",
        ),
        QueryParam::text("before", "The streams end before this position"),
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
    /// The parameter that ends the streams, and its value.
    end: Option<(&'static str, Position)>,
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
        let ends = ["position", "before"].map(|name| Some((name, query.one(name, position)?)));
        query.finish()?;
        let saga = match saga {
            (Some(command), Some(key), principal) => Some((command, key, principal)),
            (None, None, None) if !streams.is_empty() => None,
            _ => {
                let why = "give `command` and `key` of a saga, or at least one `stream`";
                return Err(Rejection::invalid("command", why));
            }
        };
        if streams.len() > STREAMS_MAX {
            return Err(Rejection::invalid("stream", format!("give at most {STREAMS_MAX}")));
        }
        let end = match ends {
            [Some(_), Some(_)] => return Err(Rejection::invalid("before", "excludes `position`")),
            [position, before] => position.or(before),
        };
        match end {
            Some((name, _)) if streams.is_empty() => {
                Err(Rejection::invalid(name, "applies to streams; a saga is exported as it is now"))
            }
            _ => Ok(Self { saga, streams, end }),
        }
    }

    async fn read(&self, node: &Node) -> Result<Incident, Rejection> {
        let saga = match &self.saga {
            Some((command, key, principal)) => {
                Some(run(node, command.trim(), key, principal.as_deref()).await?)
            }
            None => None,
        };
        Ok(Incident { saga, events: self.events(node).await? })
    }

    /// All streams as they were at one position.
    async fn events(&self, node: &Node) -> Result<Vec<RecordedEvent>, Rejection> {
        let applied = node.position();
        let (name, end) = self.end.unwrap_or(("position", applied));
        node.events().all_tenants().before(end).check_places()?;
        if end.offset > applied.offset {
            let what =
                format!("nothing is recorded at {end}: this node has applied up to {applied}");
            return Err(Rejection::Missing(what));
        }
        let before =
            if name == "before" { end } else { Position { offset: end.offset.next(), ..end } };
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut streams = Vec::new();
        for name in &self.streams {
            let stream = stream_named(node, name).await?;
            if streams.contains(&stream) {
                continue;
            }
            streams.push(stream.clone());
            let all = node.events().all_tenants().stream_named(stream.clone());
            if all.page(1).await?.events.is_empty() {
                return Err(StateError::NoStream { stream }.into());
            }
            let mut events = all.before(before);
            loop {
                let page = events.page(usize::MAX).await?;
                bytes +=
                    page.events.iter().map(|it| it.payload.len() + EVENT_BYTES_MIN).sum::<usize>();
                if bytes > Incident::BYTES_MAX {
                    return Err(too_large());
                }
                found.extend(page.events);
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
