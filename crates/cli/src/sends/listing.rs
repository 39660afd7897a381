//! Prints sends and their backlogs.

use catga::Timestamp;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Value, json};

use crate::Done;
use crate::moment::moment;
use crate::operator::{Paging, Target, encoded, page_text};
use crate::output::{items, lines_of, table_of};

/// The columns that a list has only if a send has such a value.
const RARE_COLUMNS: [&str; 3] = ["progress", "rule", "occurrence"];

/// The options that select sends.
#[derive(Debug, Args)]
pub(crate) struct SendSearch {
    /// Only the sends of this command.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    command: Option<String>,
    /// Only those that have failed, and are still retried.
    #[arg(long)]
    failing: bool,
    /// Only those that are due at this time or later, the earliest first, such as `now` or '2027-03-01 17:05 UTC'.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    since: Option<Timestamp>,
    /// Only those that are due before this time, the earliest first.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    until: Option<Timestamp>,
}

impl SendSearch {
    /// The parameters of the query, each with a `&` after it.
    fn query(&self) -> String {
        let parameters = [
            ("command", self.command.clone()),
            ("failing", self.failing.then(|| "true".to_owned())),
            ("since", self.since.map(|time| time.to_string())),
            ("until", self.until.map(|time| time.to_string())),
        ];
        let mut query = String::new();
        for (name, value) in parameters {
            if let Some(value) = value {
                query += &format!("{name}={}&", encoded(&value));
            }
        }
        query
    }
}

pub(super) async fn list(filter: &SendSearch, paging: &Paging, target: &Target) -> Done {
    let text = |page: &Value| {
        let rows = Vec::from_iter(items(&page["items"]).iter().map(flattened));
        let has_value = |column: &&str| rows.iter().any(|row| !row[*column].is_null());
        let mut columns = vec!["name", "command", "due"];
        columns.extend(RARE_COLUMNS.into_iter().filter(has_value));
        columns.extend(["attempts", "lastError"]);
        page_text(&rows, page["next"].as_str(), "sends", &columns)
    };
    target.show(&format!("/cluster/sends?{}{}", filter.query(), paging.query()), &text).await
}

/// The lines of `sends show`.
pub(super) fn details(send: &Value) -> String {
    let fields = [
        &["name", "command", "payload", "due"][..],
        &RARE_COLUMNS,
        &["missed", "attempts", "lastError", "version"],
    ];
    lines_of(&flattened(send), &fields.concat())
}

/// `send` with its progress as text, and with the fields of its schedule as its own.
fn flattened(send: &Value) -> Value {
    let mut row = send.clone();
    let progress = &send["progress"];
    if progress.is_object() {
        row["progress"] = format!("{} of {}", progress["done"], progress["total"]).into();
    }
    for (name, value) in send["schedule"].as_object().into_iter().flatten() {
        row[name] = value.clone();
    }
    row
}

/// Prints the backlogs as the leader has last counted them.
pub(super) async fn backlog(target: &Target) -> Done {
    let cluster = target.connect().await?.get("/cluster/nodes").await?;
    // During a change of the leader, the former one may still report its last count.
    let leader = items(&cluster["nodes"]).iter().find(|node| node["name"] == cluster["leader"]);
    let report = leader.map_or(&Value::Null, |leader| &leader["report"]);
    let jobs = &report["jobs"];
    if jobs.is_null() {
        return Err(
            "no leader has reported its count of the sends; try again, or see `status`".into()
        );
    }

    let backlogs = items(&jobs["backlogs"]);
    let counts = json!({
        "items": backlogs,
        "waiting": jobs["waitingSends"],
        "failing": jobs["failingSends"],
        "dead": jobs["deadSends"],
    });
    target.output.write(&counts, || {
        let due = if backlogs.is_empty() {
            "no send is due".to_owned()
        } else {
            table_of(backlogs, &["command", "count", "ageS"])
        };
        format!(
            "{due}\nwaiting: {}, of which keep failing: {}; dead letters: {}",
            counts["waiting"], counts["failing"], counts["dead"]
        )
    })
}
