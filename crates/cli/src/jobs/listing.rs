//! Prints jobs and their backlogs.

use catga::Timestamp;
use catga_operator_api::Page;
use catga_operator_api::jobs::Job;
use catga_operator_api::monitoring::{ClusterNodes, Jobs};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use crate::Done;
use crate::moment::moment;
use crate::operator::{Paging, Target, encoded, page_text};
use crate::output::{Row, hide_if_empty, row, table_of};

/// The [`fields`] that a list leaves out.
const DETAILS: [&str; 3] = ["payload", "missed", "version"];

/// The options that select jobs.
#[derive(Debug, Args)]
pub(crate) struct JobSearch {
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

impl JobSearch {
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

pub(super) async fn list(filter: &JobSearch, paging: &Paging, target: &Target) -> Done {
    let text = |page: &Page<Job>| {
        let mut rows = Vec::from_iter(page.items.iter().map(fields));
        for row in &mut rows {
            row.retain(|(field, _)| !DETAILS.contains(field));
        }
        hide_if_empty(&mut rows, &["progress", "rule", "occurrence"]);
        page_text(&rows, page.next.as_deref(), "sends")
    };
    target.show(&format!("/cluster/sends?{}{}", filter.query(), paging.query()), text).await
}

/// The fields that `sends show` prints.
pub(super) fn fields(job: &Job) -> Row {
    let schedule = job.schedule.as_ref();
    row!(job;
        name, command, payload, due,
        progress: job.progress.as_ref().map(|progress| format!("{} of {}", progress.done, progress.total)),
        rule: schedule.map(|schedule| &schedule.rule),
        occurrence: schedule.map(|schedule| schedule.occurrence),
        missed: schedule.map(|schedule| &schedule.missed),
        attempts, last_error, version,
    )
}

/// Prints the backlogs as the leader has last counted them.
pub(super) async fn backlog(target: &Target) -> Done {
    let cluster = target.connect().await?.get::<ClusterNodes>("/cluster/nodes").await?.body.cluster;
    // During a change of the leader, the former one may still report its last count.
    let leader = cluster.nodes.iter().find(|node| Some(&node.name) == cluster.leader.as_ref());
    let Jobs { backlogs, waiting_sends: waiting, failing_sends: failing, dead_sends: dead, .. } =
        leader
            .and_then(|leader| leader.report.as_ref()?.jobs.as_ref())
            .ok_or("no leader has reported its count of the sends; try again, or see `status`")?;

    let counts = json!({ "items": backlogs, "waiting": waiting, "failing": failing, "dead": dead });
    target.output.write(&counts, || {
        let rows =
            Vec::from_iter(backlogs.iter().map(|backlog| row!(backlog; command, count, age_s)));
        let due = if rows.is_empty() { "no send is due".to_owned() } else { table_of(&rows) };
        format!("{due}\nwaiting: {waiting}, of which keep failing: {failing}; dead letters: {dead}")
    })
}
