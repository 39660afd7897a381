//! Names the commit for which a campaign is evidence.

use std::process::Command;

/// The commit of the working directory, with a mark if files other than counts differ from it.
pub fn current_commit() -> String {
    let git = |args: &[&str]| {
        let output = Command::new("git").args(args).output().ok().filter(|it| it.status.success());
        output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let Some(commit) = git(&["rev-parse", "--short=8", "HEAD"]) else {
        return "unknown".to_owned();
    };
    let changes = git(&["status", "--porcelain", "--", ":/", ":(top,exclude)tests/reliability"]);
    if changes.is_some_and(|it| it.is_empty()) { commit } else { format!("{commit} with changes") }
}
