//! Shows the streams, the events and the causes in the history of a running cluster.

use std::collections::HashMap;
use std::error::Error;

use catga_operator_api::history::{
    Cause, CauseKind, CauseState, CauseTree, EffectJob, Event, EventList, FoundIds, Gap,
    RecentStreams, StateChanges, StreamHead,
};
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use crate::node::Reply;
use crate::operator::{Target, encoded};
use crate::output::{printable, quoted, row, table_of, value_of};
use crate::{Done, sagas, search};

/// The most pages of a tree that are read. Each takes the node at most a second.
const PAGES_MAX: usize = 60;

/// The most levels of a tree that are indented.
const INDENT_MAX: usize = 40;

/// The commands for the history.
#[derive(Debug, Subcommand)]
pub(crate) enum HistoryCommand {
    /// List the 100 streams that changed last.
    List {
        /// Only the streams of this category, such as `order`.
        #[arg(long)]
        category: Option<String>,
    },
    /// Show the events of a stream, the newest last.
    Show {
        /// The stream, such as `order/17`.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        stream: String,
        /// Only the events before this position.
        #[arg(long, value_name = "POSITION")]
        before: Option<String>,
        /// The maximum number of events.
        #[arg(long, default_value = "100", value_parser = clap::value_parser!(u16).range(1..=1000))]
        limit: u16,
    },
    /// Show which fields of an aggregate an event has changed. The program must name it with `Routes::history`.
    Diff {
        /// The stream, such as `order/17`.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        stream: String,
        /// The first state: a version, a position or a time [default: the version before `--to`].
        #[arg(long)]
        from: Option<String>,
        /// The second state [default: the latest].
        #[arg(long)]
        to: Option<String>,
    },
    /// Show what has led to an event, and what has followed from it.
    Causes {
        /// The position of the event, as `show` prints it.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        position: String,
    },
    /// Find sagas, sends, streams and events by an id or a value.
    Find {
        /// Any id, a caller, the name of a send, or a value such as `1014` or `order=1014`.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
        /// Where the search goes on: the `--from` value printed after the previous page.
        #[arg(long)]
        from: Option<String>,
    },
}

pub(crate) async fn run(command: HistoryCommand, target: &Target) -> Done {
    let given = |text: Option<String>| encoded(&text.unwrap_or_default()).to_string();
    match command {
        HistoryCommand::List { category } => {
            let path = format!("/cluster/history/streams?category={}", given(category));
            let text = |found: &RecentStreams| streams(&found.items) + at_least(found.complete);
            target.show(&path, text).await
        }
        HistoryCommand::Show { stream, before, limit } => {
            let stream = encoded(&stream);
            let before = given(before);
            let query = format!("stream={stream}&backwards&before={before}&limit={limit}");
            target.show(&format!("/cluster/history/events?{query}"), events).await
        }
        HistoryCommand::Diff { stream, from, to } => {
            let query =
                format!("stream={}&from={}&to={}", encoded(&stream), given(from), given(to));
            target.show(&format!("/cluster/history/diff?{query}"), changes).await
        }
        HistoryCommand::Causes { position } => {
            let tree = whole_tree(&position, target).await?;
            target.output.write(&tree.json, || causes(&tree))
        }
        HistoryCommand::Find { id, from } => {
            let path = format!("/cluster/history/find?id={}", encoded(&id));
            let page = search::first_matches(target, &path, from.as_deref()).await?;
            target.output.write(&page.json, || found(&page))
        }
    }
}

fn at_least(is_complete: bool) -> &'static str {
    if is_complete { "" } else { "\nThe search ended after a second; there may be more." }
}

fn streams(heads: &[StreamHead]) -> String {
    if heads.is_empty() {
        return "no streams".to_owned();
    }
    let rows = heads.iter().map(|head| row!(head; stream, version, event, at, position, matched));
    search::table_of_hits(rows.collect())
}

fn events(page: &EventList) -> String {
    if page.events.is_empty() {
        return "no events".to_owned();
    }
    let row = |event: &Event| {
        let caller = caller(event.principal.as_deref(), event.job.as_ref());
        row!(event; version, name, at, caller: caller, position, data)
    };
    let table = table_of(&Vec::from_iter(page.events.iter().rev().map(row)));
    match page.next.rsplit_once("before=") {
        Some((_, before)) if page.has_more => {
            format!("There are earlier events: --before {}\n{table}", quoted(before))
        }
        _ => table,
    }
}

fn changes(difference: &StateChanges) -> String {
    if difference.changes.is_empty() {
        return "no field has changed".to_owned();
    }
    let rows = difference.changes.iter().map(|change| row!(change; path, before, after));
    table_of(&Vec::from_iter(rows))
}

/// The principal of an event or an effect, or the background work that has acted on its behalf.
fn caller(principal: Option<&str>, work: Option<&EffectJob>) -> Option<String> {
    let Some(work) = work else { return principal.map(str::to_owned) };
    let mut words = vec![work.kind.clone()];
    words.extend(work.name.as_ref().map(|name| format!("({name})")));
    words.extend(work.saga.as_ref().map(|saga| format!("with key {}", saga.key)));
    words.extend(work.application.as_ref().map(|name| format!("of {name}")));
    words.extend(principal.map(|principal| format!("on behalf of {principal}")));
    Some(words.join(" "))
}

fn found(found: &FoundIds) -> String {
    let mut parts = Vec::new();
    let heads = [&found.streams[..], &found.events[..]].concat();
    if !heads.is_empty() {
        parts.push(streams(&heads));
    }
    if !found.sagas.is_empty() {
        parts.push(sagas::tables::sagas(&found.sagas));
    }
    for name in &found.sends {
        parts.push(format!("A send has not run: sends show {}", quoted(&printable(name))));
    }
    if let Some(position) = &found.position {
        parts.push(format!("The effect is at {position}."));
    }
    if let Some(event) = &found.correlated {
        parts.push(format!("The last event with this correlation id is at {}.", event.position));
    }
    let all = if parts.is_empty() { "found nothing".to_owned() } else { parts.join("\n") };
    let shard = found.shard.as_ref().map(|shard| format!("on shard {shard} only:\n"));
    let end = match &found.next {
        Some(next) => {
            search::progress(next, found.complete, found.examined, found.back_to.as_ref())
        }
        None => at_least(found.complete).to_owned(),
    };
    shard.unwrap_or_default() + &all + &end
}

/// Joins the pages of a tree. The last page has all gaps, since each page reads the effects of the earlier ones again.
async fn whole_tree(position: &str, target: &Target) -> Result<Reply<CauseTree>, Box<dyn Error>> {
    let mut node = target.connect().await?;
    let path = format!("/cluster/history/causes/{}?after=", encoded(position));
    let mut causes = Vec::new();
    let mut places = HashMap::new();
    let mut effects = Vec::new();
    let mut page = node.get::<CauseTree>(&path).await?;
    for number in 1..=PAGES_MAX {
        for (cause, json) in page.causes.iter().zip(page.sent("causes")) {
            let place = *places.entry(cause.id.clone()).or_insert(causes.len());
            if place == causes.len() {
                causes.push(json.clone());
            } else {
                causes[place] = json.clone();
            }
        }
        effects.extend_from_slice(page.sent("effects"));
        match &page.next {
            Some(after) if number < PAGES_MAX => page = node.get(&format!("{path}{after}")).await?,
            _ => break,
        }
    }
    page.set("causes", causes.into())?;
    page.set("effects", effects.into())?;
    Ok(page)
}

fn causes(tree: &CauseTree) -> String {
    let mut below: HashMap<&str, Vec<&Cause>> = HashMap::new();
    for cause in &tree.causes {
        below.entry(cause.parent.as_deref().unwrap_or_default()).or_default().push(cause);
    }
    let mut children = |id: &str, depth: usize| {
        below.remove(id).unwrap_or_default().into_iter().rev().map(move |cause| (cause, depth))
    };
    let first_caller = tree
        .effects
        .first()
        .and_then(|effect| caller(effect.principal.as_deref(), effect.job.as_ref()));
    let mut lines: Vec<String> = Vec::new();
    let mut stack: Vec<_> = children("", 0).collect();
    while let Some((cause, depth)) = stack.pop() {
        let caller = if depth == 0 { first_caller.as_deref() } else { None };
        let mark = if cause.position.as_ref() == Some(&tree.position) { '*' } else { ' ' };
        let indent = "  ".repeat(depth.min(INDENT_MAX));
        lines.push(printable(&format!("{mark} {indent}{}", line(cause, caller))));
        stack.extend(children(&cause.id, depth + 1));
    }
    let mut notes = Vec::from_iter(tree.gaps.iter().copied().map(explained));
    if tree.next.is_some() {
        notes.push("the search has not reached the end of the history; ask again to go on");
    }
    lines.extend(notes.iter().map(|note| format!("Note: {note}.")));
    lines.join("\n")
}

fn line(cause: &Cause, caller: Option<&str>) -> String {
    let with = |word: &str, value: Option<&str>| value.map(|value| format!("{word}{value}"));
    let kind = value_of(&cause.kind);
    let name = cause.name.as_deref().unwrap_or_default();
    let remote = cause.remote.as_ref();
    let facts = [
        Some(format!("{} {name}", kind.as_str().unwrap_or_default()).trim_end().to_owned()),
        match cause.kind {
            CauseKind::Saga => cause.saga.as_ref().map(|saga| format!("key {}", saga.key)),
            CauseKind::Compensation => with("of ", cause.detail.as_deref()),
            CauseKind::Repair => with("by ", cause.detail.as_deref()),
            _ => None,
        },
        cause.event.as_ref().map(|event| format!("{} version {}", event.stream, event.version)),
        with("called by ", caller),
        with("application ", remote.and_then(|remote| remote.application.as_deref())),
        with("there at ", remote.and_then(|remote| remote.position.as_deref())),
        with("awaited ", cause.awaited.as_deref()),
        match cause.state {
            CauseState::Done => None,
            state => with("", value_of(&state).as_str()),
        },
        cause.error.clone(),
        with("at ", cause.position.as_deref()),
    ];
    facts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn explained(gap: Gap) -> &'static str {
    match gap {
        Gap::BeforeRestore => {
            "the position is from before a restore, and the backup had its effect"
        }
        Gap::CauseNotRecorded => "the first effect has a cause that has recorded nothing",
        Gap::EarlierCauses => "there are earlier causes; ask for the position of the first line",
        Gap::Forgotten => "retention has removed a part of this tree",
        Gap::MoreEvents => "only the first 100 events of an effect are shown",
        Gap::MoreEffects => "only the first 10,000 effects are shown",
        Gap::Unknown => "the tree is incomplete; `-o json` has the reason",
    }
}
