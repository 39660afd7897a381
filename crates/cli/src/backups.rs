//! Makes, lists and restores backups, and resumes the jobs of a restored one.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::Servers;
use catga::admin::{Backup, Backups};
use catga::host::{Disk, Files};
use catga::tools::{self, Which};
use catga_operator_api::backups::BackupMade;
use hyper::StatusCode;
use serde_json::{Value, json};

use crate::client::Call;
use crate::operator::Target;
use crate::output::{add_row, quoted, table};
use crate::{Done, Output, OutputFormat, Program, progress};

/// How long a backup may take. The first one copies everything.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// How many backups the table shows. A backup each minute makes 1,440 a day.
const SHOWN_MAX: usize = 20;

/// Makes a backup with the node of `target`.
pub(crate) async fn make(target: &Target) -> Done {
    let mut api = target.connect_with(TIMEOUT).await?;
    let call = Call::post("/cluster/backup", &());
    let made = api.request(call, StatusCode::CREATED).await?.reply::<BackupMade>()?;
    target.output.write(&made.json, || {
        let BackupMade { number, at, position, pieces, bytes, new_pieces, new_bytes, .. } = &*made;
        let shard = made.shard.as_ref().map(|shard| format!("shard {shard}, ")).unwrap_or_default();
        format!(
            "{shard}backup {number} of {at}: everything up to position {position}; {pieces} files, {bytes} bytes, of \
             which {new_pieces} files, {new_bytes} bytes, are new\n{}",
            lacking_note(&made.lacking)
        )
    })
}

/// Lists the backups in `dir`, and the error of each that cannot be read. The table has only the newest ones.
pub(crate) fn list(dir: &Path, output: Output) -> Done {
    let count = match output.format {
        OutputFormat::Text => SHOWN_MAX,
        OutputFormat::Json => usize::MAX,
    };
    let files: Arc<dyn Files> = Arc::new(Disk);
    let (backups, older) = tools::locate(Backups::new(dir)).list_newest(&files, count)?;
    let json = backups.iter().map(|(number, backup)| match backup {
        Ok(backup) => as_json(backup),
        Err(why) => json!({ "number": number, "damage": why.to_string() }),
    });
    output.write(&json.collect(), || {
        let head = ["backup", "made at", "cluster", "node", "position", "bytes", "new bytes"];
        let mut table = table(&head);
        for (number, backup) in &backups {
            match backup {
                Ok(Backup { at, cluster, node, position, bytes, new_bytes, .. }) => {
                    add_row(&mut table, &[number, at, cluster, node, position, bytes, new_bytes]);
                }
                // The error has its own column, so that it does not widen the others.
                Err(why) => {
                    add_row(&mut table, &[number, &"DAMAGED", &"", &"", &"", &"", &"", why])
                }
            }
        }
        let table = crate::table::fitted(&table);
        match older {
            0 => table,
            1 => format!("{table}\nThere is 1 older backup: `-o json` lists all."),
            _ => format!("{table}\nThere are {older} older backups: `-o json` lists all."),
        }
    })?;
    Ok(backups.values().all(Result::is_ok))
}

/// Creates the data directory `into` of a new node from a backup, and prints how to start the node. `to` names the
/// kind of servers that store the restored journal, and `replace` the existing journal there that may be replaced.
pub(crate) async fn restore(
    program: &Program,
    (from, which): (&Path, Which),
    (into, name): (&Path, &str),
    (to, replace): (Option<&str>, Option<u64>),
    output: Output,
) -> Done {
    let from = match output.format {
        OutputFormat::Text => Backups::new(from).on_progress(progress::of_restore()),
        // Scripts read standard error as one value of JSON.
        OutputFormat::Json => Backups::new(from),
    };
    let restored = match to {
        Some(kind) => {
            let mut servers = Servers::of_kind(&kind.to_lowercase(), &crate::config::variables())?;
            if let Some(journal) = replace {
                servers = servers.replace_journal(journal);
            }
            tools::restore_backup_to(servers, from, which, into, name).await?
        }
        None => tools::restore_backup(from, which, into, name).await?,
    };
    let backup = &restored.backup;
    let json = json!({
        "backup": as_json(backup),
        "node": name,
        "dataDir": into,
        "position": restored.position.to_string(),
        "erasedPeople": restored.erased_people,
        "otherJournalBackups": restored.other_journal_backups,
    });
    output.write(&json, || {
        format!(
            "{} contains a new node with the data of backup {} of {}, up to position {}.\n{}{}\
             Restore on no other node. Start this node first, and then the others with empty directories:\n\n  \
             {}{}NODE_ID={} DATA_DIR={} {}\n\n{}\
             Unless this is a rehearsal, it needs the BACKUP_DIR and the other settings of the former nodes.\n\
             A program with the launcher needs `--nodes 1` for a single node. In its cluster, the name must be that of \
             a member, such as node1: otherwise restore again with such a name.\n\
             A program without `.config(…)` takes no DATA_DIR: move the directory to its `.data_dir(…)` instead.\n\
             Erase again the people who were erased while no node could write to the backups.\n\
             With BACKUP_DIR, `resume` lets this journal replace its original, whose nodes then stop.\n\
             Its subscribers, outboxes, inboxes, jobs, schedules, sagas and singletons are held until you run `{} resume`.",
            into.display(),
            backup.number,
            backup.at,
            restored.position,
            lacking_note(&backup.lacking),
            notes(restored.erased_people.len(), &restored.other_journal_backups),
            backup_dir_assignment(),
            to.map(|kind| format!("Journal__In={} ", quoted(&store_of(kind)))).unwrap_or_default(),
            quoted(name),
            quoted(&into.display().to_string()),
            program.start_command(),
            to.map_or("", |_| "Give it the same variables for the servers as this command had.\n"),
            program.name,
        )
    })
}

/// The `BACKUP_DIR` of this shell as the beginning of a command line, so that the line works in another shell too.
fn backup_dir_assignment() -> String {
    let dir = crate::config::variables().text("BACKUP_DIR").ok().flatten();
    dir.map(|dir| format!("BACKUP_DIR={} ", quoted(&dir))).unwrap_or_default()
}

/// Parses the id of a journal, which is the first part of its positions.
pub(crate) fn journal_id(text: &str) -> Result<u64, String> {
    let why = "it must be the id of a journal, as `restore` prints it without this option";
    u64::from_str_radix(text.trim(), 16).map_err(|_| why.to_owned())
}

/// The lines about the `erased` people and the backups of `other` journals.
fn notes(erased: usize, other: &[u64]) -> String {
    let mut lines = Vec::new();
    if erased > 0 {
        let people = if erased == 1 { "person" } else { "people" };
        lines.push(format!(
            "At its start it erases {erased} {people} whom the backups list as erased.\n"
        ));
    }
    if !other.is_empty() {
        let mut numbers: Vec<_> = other.iter().map(ToString::to_string).collect();
        // A schedule leaves more than a thousand.
        if numbers.len() > 10 {
            numbers.drain(5..numbers.len() - 5);
            numbers.insert(5, "…".to_owned());
        }
        lines.push(format!(
            "WARNING: these backups in the directory are of another journal: {}.\n\
             That is expected after an earlier restore. If this backup is of a copy, or of nodes that have begun \
             empty, select one of those with `--which`.\n",
            numbers.join(", ")
        ));
    }
    lines.concat()
}

/// The line about the `views` that a backup needs and does not contain, if there are any.
pub(crate) fn lacking_note(views: &[String]) -> String {
    if views.is_empty() {
        return String::new();
    }
    format!(
        "WARNING: the backup lacks views that cannot be rebuilt completely: {}.\n",
        views.join(", ")
    )
}

/// The store that a restore to `kind` has used. With `nats`, a variable may have chosen another one than JetStream.
fn store_of(kind: &str) -> String {
    let is_nats = kind.trim().eq_ignore_ascii_case("nats");
    let chosen =
        if is_nats { crate::config::variables().text("Journal__In").ok().flatten() } else { None };
    chosen.as_deref().unwrap_or(kind).trim().to_owned()
}

/// Lets the jobs of a restored backup run.
pub(crate) async fn resume(target: &Target) -> Done {
    target.change(Call::post("/cluster/resume", &()), "jobs held by a restore are resumed").await?;
    crate::pauses::list(&["schedule", "subscriber", "send"], target).await
}

/// A backup as the HTTP API shows it.
pub(crate) fn as_json(backup: &Backup) -> Value {
    json!(BackupMade {
        number: backup.number,
        position: backup.position.to_string(),
        at: backup.at.to_string(),
        cluster: backup.cluster.clone(),
        node: backup.node.to_string(),
        shard: None,
        pieces: backup.pieces,
        bytes: backup.bytes,
        new_pieces: backup.new_pieces,
        new_bytes: backup.new_bytes,
        lacking: backup.lacking.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_reports_erasures_and_other_journals() {
        assert_eq!(notes(0, &[]), "");
        let own = notes(1, &[]);
        assert!(own.contains("erases 1 person ") && !own.contains("WARNING"), "{own}");
        let many = notes(0, &Vec::from_iter(1..=1440));
        assert!(many.contains("4, 5, …, 1436, "), "{many}");
        let mixed = notes(2, &[3, 4]);
        assert!(mixed.contains("another journal: 3, 4."), "{mixed}");
    }
}
