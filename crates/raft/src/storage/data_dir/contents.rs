//! Recognizes the data of a node in a directory, among unrelated files such as backups, tokens and
//! file system metadata.

use std::io;
use std::path::Path;

use catga_host::Files;

use super::{DataDirError, IDENTITY, INITIAL_MEMBERSHIP, Identity};

/// The subdirectories with data and the extensions of their files. The file names are 16
/// hexadecimal digits, except for views and cursors.
pub(super) const PARTS: [(&str, &str); 7] = [
    ("log", LOG_FILE),
    ("snapshots", ".snapshot"),
    ("journal", ".checkpoint"),
    ("journal/history", ".history"),
    ("journal/index", ".index"),
    ("views", VIEW_FILE),
    ("subscribers", CURSOR_FILE),
];

const LOG_FILE: &str = ".log";
pub(super) const VIEW_FILE: &str = ".view";
pub(super) const CURSOR_FILE: &str = ".cursor";

/// The first file in `dir` that is data of a node, as a relative path.
pub(super) fn data_in(files: &dyn Files, dir: &Path) -> Result<Option<String>, DataDirError> {
    first_data(files, dir, &[IDENTITY, INITIAL_MEMBERSHIP])
}

/// As [`data_in`], but none if the only data is the identity of a node that has never had a log. A node leaves that
/// behind when it is stopped while it waits to found a journal. It has neither voted nor acknowledged anything.
pub(super) fn used_data_in(files: &dyn Files, dir: &Path) -> Result<Option<String>, DataDirError> {
    let identity = Identity::read(files, &dir.join(IDENTITY));
    let never_had_log = matches!(identity, Ok(Some(Identity { has_log: false, .. })));
    if never_had_log && first_data(files, dir, &[INITIAL_MEMBERSHIP])?.is_none() {
        return Ok(None);
    }
    data_in(files, dir)
}

/// The first file that has one of the names `at_top`, or is data in a subdirectory.
fn first_data(
    files: &dyn Files,
    dir: &Path,
    at_top: &[&str],
) -> Result<Option<String>, DataDirError> {
    let unusable = |source| DataDirError::Unusable { dir: dir.to_owned(), source };
    let names = names_in(files, dir).map_err(unusable)?;
    if let Some(own) = names.into_iter().find(|name| at_top.contains(&name.as_str())) {
        return Ok(Some(own));
    }
    for (part, end) in PARTS {
        let found = names_in(files, &dir.join(part)).map_err(unusable)?;
        if let Some(name) = found.into_iter().find(|name| is_data(name, end)) {
            return Ok(Some(format!("{part}/{name}")));
        }
    }
    Ok(None)
}

/// True if the directory `dir` contains log segments.
pub(super) fn has_log(files: &dyn Files, dir: &Path) -> io::Result<bool> {
    Ok(names_in(files, dir)?.iter().any(|name| is_data(name, LOG_FILE)))
}

/// The file names in `dir`; none if it does not exist or is not a directory.
fn names_in(files: &dyn Files, dir: &Path) -> io::Result<Vec<String>> {
    match files.list(dir) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            Ok(Vec::new())
        }
        names => names,
    }
}

/// True if `name` is the file name of a view or cursor, with the extension `end`.
pub(super) fn is_named(name: &str, end: &str) -> bool {
    name.ends_with(end) && !name.starts_with('.')
}

pub(super) fn is_data(name: &str, end: &str) -> bool {
    let is_number =
        |stem: &str| stem.len() == 16 && stem.bytes().all(|byte| byte.is_ascii_hexdigit());
    // A compacted segment of the history has a second number.
    let is_number =
        |stem: &str| stem.splitn(if end == ".history" { 2 } else { 1 }, '-').all(is_number);
    let has_a_name = [VIEW_FILE, CURSOR_FILE].contains(&end);
    name.strip_suffix(end).is_some_and(is_number) || (has_a_name && is_named(name, end))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catga_host::{Host, Open};
    use catga_vocabulary::NodeName;

    use super::*;
    use crate::DataDir;

    async fn put(files: &dyn Files, path: &str) {
        let path = Path::new("/data").join(path);
        files.create_dir(path.parent().expect("one")).await.expect("made");
        files.open(&path, Open::Create).expect("a file").write_at(b"x", 0).expect("written");
    }

    async fn open(host: &Arc<dyn Host>) -> Result<DataDir, DataDirError> {
        DataDir::open(host, Path::new("/data"), &NodeName::new("node1")).await
    }

    #[test]
    fn directory_with_only_foreign_files_counts_as_new() {
        catga_virtual_host::run(1, async |host| {
            let host = host.clone() as Arc<dyn Host>;
            let files = host.files();
            let others = [
                "admin-token",
                "backups/00000001.backup",
                "backups/pieces/0123456789abcdef.history",
                "lost+found/#12",
                ".DS_Store",
                ".git/HEAD",
                ".gitkeep",
                ".snapshot/hourly/identity",
                "lock",
                "log/app.log",
                "log/cafe.log",
                "journal/.DS_Store",
                "views/._orders.view",
                "node2/identity",
                "old/identity",
            ];
            for other in others {
                put(&*files, other).await;
            }
            // Left behind by a process that crashed.
            put(&*files, "identity.new").await;
            let data = open(&host).await.expect("it is new");
            assert!(!data.has_log().expect("it can be read"));
            data.release();
            open(&host).await.expect("it belongs to the node");
            let there =
                others.map(|other| host.files().open(&Path::new("/data").join(other), Open::Read));
            assert!(there.into_iter().all(|file| file.is_ok()));
        });
    }

    #[test]
    fn directory_with_any_node_data_but_no_identity_is_rejected() {
        for part in [
            "charter",
            "log/0000000000000002.log",
            "snapshots/0000000000000021.snapshot",
            "journal/0000000000000020.checkpoint",
            "journal/history/0000000000000001.history",
            "journal/index/0000000000000001.index",
            "views/orders.view",
            "subscribers/mails.cursor",
            "node1/identity",
            "node1/log/0000000000000001.log",
        ] {
            catga_virtual_host::run(1, async |host| {
                let host = host.clone() as Arc<dyn Host>;
                let files = host.files();
                put(&*files, part).await;
                let rejected = open(&host).await.expect_err(part).to_string();
                assert!(rejected.contains(part), "{rejected}");
                let identity = files.open(Path::new("/data/identity"), Open::Read);
                assert!(identity.is_err(), "an identity was written");
            });
        }
    }
}
