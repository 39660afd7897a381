//! Backs up the data directory of a stopped node, and leads operators there when a cluster cannot make a backup.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use catga::FaultCode;
use catga::admin::{Backup, Backups};
use catga::tools::{self, StoppedBackup};
use catga_host::{Host, TokioHost};
use serde_json::json;

use crate::backups::{as_json, lacking_note};
use crate::failure::CommandError;
use crate::output::quoted;
use crate::{Done, Output, Program};

/// The faults with which a node without a quorum rejects a backup.
const WITHOUT_QUORUM: [FaultCode; 4] = [
    FaultCode::LogUnavailable,
    FaultCode::NotLeader,
    FaultCode::PositionNotReached,
    FaultCode::Starting,
];

/// Adds the data of the stopped node in `dir` to the backups in `into`, and prints how to restore it.
pub(crate) async fn back_up(program: &Program, dir: &Path, into: &Path, output: Output) -> Done {
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    let made = tools::back_up_stopped_on(&host, dir, Backups::new(into)).await?;
    let mut json = as_json(&made.backup);
    json["isAdded"] = json!(made.is_added);
    json["backupAhead"] = json!(made.ahead);
    json["warning"] = json!(warning(&made));
    json["stopped"] = json!({
        "node": made.node.as_str(),
        "term": made.last_entry.term,
        "lastEntry": made.last_entry.index,
        "position": made.position.to_string(),
    });
    output.write(&json, || {
        let warning = warning(&made).map(|warning| format!("WARNING: {warning}\n"));
        let steps = next_steps(program, &made, into);
        [
            findings(&made, dir),
            warning.unwrap_or_default(),
            lacking_note(&made.backup.lacking),
            steps,
        ]
        .concat()
    })
}

/// The lines about the node and the backup.
fn findings(made: &StoppedBackup, dir: &Path) -> String {
    let StoppedBackup { node, last_entry, position, .. } = made;
    let Backup { number, at, position: end, .. } = &made.backup;
    let dir = dir.display();
    let backup = format!("backup {number} of {at}: everything up to position {end}\n");
    let node = format!(
        "{dir} has the data of `{node}` up to term {}, entry {}, position {position}. It is unchanged.\n",
        last_entry.term, last_entry.index
    );
    if made.is_added {
        format!("{backup}{node}")
    } else {
        format!("{node}No backup was added, since {dir} is older than {backup}")
    }
}

/// Why the printed `restore` may be the wrong one. Only the operator can tell.
fn warning(made: &StoppedBackup) -> Option<String> {
    let number = made.backup.number;
    if !made.is_added {
        return Some(format!(
            "if this node has run on an older copy of its data, or a copy has made backup {number}, each has commands \
             that the other lacks. To keep those of this directory, run this command again with an empty `--into`."
        ));
    }
    if let Some(ahead) = made.ahead {
        return Some(format!(
            "backup {ahead} is ahead of this node, but may lack the entries that the servers have lost. Only one of \
             the two can be restored."
        ));
    }
    if let Some(diverging) = made.diverging {
        return Some(format!(
            "backup {diverging} has commands that this node lacks, since one of the two has continued an older copy \
             of the data. Only one of the backups {diverging} and {number} can be restored. To compare them, restore each \
             into a directory of its own, and `dump` that. A `restore` without `--which` takes backup {number}."
        ));
    }
    match &made.newest_before {
        None => Some(
            "`--into` had no backups. If the nodes have made backups elsewhere, run this command again with that \
             place, or with the folder of this shard: its backups may have later commands and erasures."
                .to_owned(),
        ),
        Some(other) if other.position.incarnation != made.position.incarnation => Some(format!(
            "backup {} of {} is of another journal, and backup {number} lacks its commands. If this node has begun \
             empty, is a copy, belongs to another shard, or was replaced by an earlier restore, do not run the \
             `restore` below, and delete the manifest {}.",
            other.number,
            other.at,
            Backups::manifest_name(number)
        )),
        Some(_) => None,
    }
}

fn next_steps(program: &Program, made: &StoppedBackup, into: &Path) -> String {
    let to = if made.is_on_servers {
        "Add `--to postgres` or `--to nats`, with the variables of the servers.\n"
    } else {
        ""
    };
    format!(
        "If other nodes have survived, run this command for each of them too, with the same `--into`. The node with \
         the higher term is ahead, and in the same term the one with the higher entry.\n\
         Then run the `restore` that the last of these commands prints:\n\n  \
         {} restore {} --which {} --into NEW_DATA_DIR --name {}\n\n{to}\
         Keep the directories of all survivors until the new cluster runs and has made a backup. If `restore` \
         finds a corrupt file, delete that file, and run this command again.",
        program.name,
        quoted(&into.display().to_string()),
        made.backup.number,
        quoted(made.node.as_str()),
    )
}

/// Adds the way out to the error of `backup --at`, if the node may have lost its quorum.
pub(crate) fn with_advice(error: Box<dyn Error>) -> Box<dyn Error> {
    let CommandError { code, detail } = CommandError::of(&*error);
    if !WITHOUT_QUORUM.iter().any(|fault| fault.as_str() == code) {
        return error;
    }
    let detail = format!(
        "{detail}\nIf the cluster cannot recover, as after the loss of most of its disks, delete nothing. Stop this \
         node, and save its data with `backup --stopped DATA_DIR --into BACKUP_DIR`."
    );
    Box::new(CommandError { code, detail })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_without_quorum_gets_the_advice() {
        let advised = |code: &str| {
            let error = with_advice(Box::new(CommandError::new(code, "no backup")));
            CommandError::of(&*error)
        };
        let without_quorum = advised("log-unavailable");
        assert_eq!(without_quorum.code, "log-unavailable");
        assert!(without_quorum.detail.contains("`backup --stopped "), "{without_quorum}");
        assert_eq!(advised("storage-full").detail, "no backup");
    }
}
