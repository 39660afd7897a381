//! Shows the streams, the events and the causes in the history of a running cluster.

use std::collections::HashMap;
use std::error::Error;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Value, json};

use crate::operator::{Target, encoded};
use crate::output::{items, printable, quoted, table_of, text};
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
            target.show(&path, &|found| streams(items(&found["items"])) + at_least(found)).await
        }
        HistoryCommand::Show { stream, before, limit } => {
            let stream = encoded(&stream);
            let before = given(before);
            let query = format!("stream={stream}&backwards&before={before}&limit={limit}");
            target.show(&format!("/cluster/history/events?{query}"), &events).await
        }
        HistoryCommand::Diff { stream, from, to } => {
            let query =
                format!("stream={}&from={}&to={}", encoded(&stream), given(from), given(to));
            let changes = |it: &Value| match items(&it["changes"]) {
                [] => "no field has changed".to_owned(),
                changes => table_of(changes, &["path", "before", "after"]),
            };
            target.show(&format!("/cluster/history/diff?{query}"), &changes).await
        }
        HistoryCommand::Causes { position } => {
            let tree = whole_tree(&position, target).await?;
            target.output.write(&tree, || causes(&tree))
        }
        HistoryCommand::Find { id, from } => {
            let path = format!("/cluster/history/find?id={}", encoded(&id));
            let page = search::first_matches(target, &path, from.as_deref()).await?;
            target.output.write(&page, || found(&page))
        }
    }
}

fn at_least(found: &Value) -> &'static str {
    if found["complete"] == false {
        "\nThe search ended after a second; there may be more."
    } else {
        ""
    }
}

fn streams(heads: &[Value]) -> String {
    match heads {
        [] => "no streams".to_owned(),
        _ => search::table_of_hits(heads, &["stream", "version", "event", "at", "position"]),
    }
}

fn events(page: &Value) -> String {
    let mut events: Vec<_> = items(&page["events"]).iter().rev().cloned().collect();
    if events.is_empty() {
        return "no events".to_owned();
    }
    for event in events.iter_mut().filter(|event| event.is_object()) {
        event["caller"] = caller(event).into();
    }
    let table = table_of(&events, &["version", "name", "at", "caller", "position", "data"]);
    match text(&page["next"]).rsplit_once("before=").filter(|_| page["hasMore"] == true) {
        Some((_, before)) => {
            format!("There are earlier events: --before {}\n{table}", quoted(before))
        }
        None => table,
    }
}

/// The principal of an event or an effect, or the job that has acted on its behalf.
fn caller(of: &Value) -> Option<String> {
    let job = &of["job"];
    let principal = of["principal"].as_str();
    let Some(kind) = job["kind"].as_str() else { return principal.map(str::to_owned) };
    let name = job["name"].as_str().map(|name| format!(" ({name})")).unwrap_or_default();
    let key = job["saga"]["key"].as_str().map(|key| format!(" with key {key}")).unwrap_or_default();
    let sender = job["application"].as_str().map(|name| format!(" of {name}")).unwrap_or_default();
    let principal = principal.map(|it| format!(" on behalf of {it}")).unwrap_or_default();
    Some(format!("{kind}{name}{key}{sender}{principal}"))
}

fn found(found: &Value) -> String {
    let mut parts = Vec::new();
    let heads = [items(&found["streams"]), items(&found["events"])].concat();
    parts.extend((!heads.is_empty()).then(|| streams(&heads)));
    if !items(&found["sagas"]).is_empty() {
        parts.push(sagas::tables::sagas(items(&found["sagas"])));
    }
    for send in items(&found["sends"]) {
        parts.push(format!("A send has not run: sends show {}", quoted(&printable(text(send)))));
    }
    if let Some(position) = found["position"].as_str() {
        parts.push(format!("The effect is at {position}."));
    }
    if let Some(position) = found["correlated"]["position"].as_str() {
        parts.push(format!("The last event with this correlation id is at {position}."));
    }
    let all = if parts.is_empty() { "found nothing".to_owned() } else { parts.join("\n") };
    let shard = found["shard"].as_str().map(|shard| format!("on shard {shard} only:\n"));
    shard.unwrap_or_default() + &all + search::progress(found).as_deref().unwrap_or(at_least(found))
}

/// Joins the pages of a tree.
async fn whole_tree(position: &str, target: &Target) -> Result<Value, Box<dyn Error>> {
    let mut node = target.connect().await?;
    let mut page = Value::Null;
    let mut causes = vec![];
    let mut places = HashMap::new();
    let mut effects = vec![];
    let mut gaps = vec![];
    for _ in 0..PAGES_MAX {
        let position = encoded(position);
        let after = text(&page["next"]);
        page = node.get(&format!("/cluster/history/causes/{position}?after={after}")).await?;
        for cause in items(&page["causes"]) {
            let place = *places.entry(text(&cause["id"]).to_owned()).or_insert(causes.len());
            causes.resize(causes.len().max(place + 1), Value::Null);
            causes[place] = cause.clone();
        }
        effects.extend_from_slice(items(&page["effects"]));
        // Each page reads the effects of the earlier ones again.
        gaps = items(&page["gaps"]).to_vec();
        if page["next"].is_null() {
            break;
        }
    }
    let position = &page["position"];
    let next = &page["next"];
    Ok(
        json!({ "position": position, "causes": causes, "effects": effects, "gaps": gaps, "next": next }),
    )
}

fn causes(tree: &Value) -> String {
    let mut below: HashMap<&str, Vec<&Value>> = HashMap::new();
    for cause in items(&tree["causes"]) {
        below.entry(text(&cause["parent"])).or_default().push(cause);
    }
    let mut children = |id: &str, depth: usize| {
        below.remove(id).unwrap_or_default().into_iter().rev().map(move |cause| (cause, depth))
    };
    let mut lines: Vec<String> = Vec::new();
    let mut stack: Vec<_> = children("", 0).collect();
    while let Some((cause, depth)) = stack.pop() {
        let caller = caller(&tree["effects"][0]).filter(|_| depth == 0);
        let mark = if cause["position"] == tree["position"] { '*' } else { ' ' };
        let indent = "  ".repeat(depth.min(INDENT_MAX));
        lines.push(printable(&format!("{mark} {indent}{}", line(cause, caller))));
        stack.extend(children(text(&cause["id"]), depth + 1));
    }
    let gaps = items(&tree["gaps"]).iter().map(text);
    let gaps = gaps.chain(tree["next"].as_str().map(|_| "more-pages"));
    lines.extend(gaps.map(|gap| format!("Note: {}.", explained(gap))));
    lines.join("\n")
}

fn line(cause: &Value, caller: Option<String>) -> String {
    let with = |word: &str, value: &Value| value.as_str().map(|value| format!("{word}{value}"));
    let kind = text(&cause["kind"]);
    let event = &cause["event"];
    let facts = [
        Some(format!("{kind} {}", text(&cause["name"])).trim_end().to_owned()),
        with("key ", &cause["saga"]["key"]).filter(|_| kind == "saga"),
        with("of ", &cause["detail"]).filter(|_| kind == "compensation"),
        with("by ", &cause["detail"]).filter(|_| kind == "repair"),
        with("", &event["stream"]).map(|stream| format!("{stream} version {}", event["version"])),
        caller.map(|caller| format!("called by {caller}")),
        with("application ", &cause["remote"]["application"]),
        with("there at ", &cause["remote"]["position"]),
        with("awaited ", &cause["awaited"]),
        with("", &cause["state"]).filter(|state| state != "done"),
        with("", &cause["error"]),
        with("at ", &cause["position"]),
    ];
    facts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn explained(gap: &str) -> &str {
    match gap {
        "before-restore" => "the position is from before a restore, and the backup had its effect",
        "cause-not-recorded" => "the first effect has a cause that has recorded nothing",
        "earlier-causes" => "there are earlier causes; ask for the position of the first line",
        "forgotten" => "retention has removed a part of this tree",
        "more-events" => "only the first 100 events of an effect are shown",
        "more-effects" => "only the first 10,000 effects are shown",
        "more-pages" => "the search has not reached the end of the history; ask again to go on",
        other => other,
    }
}
