//! The commands that import and export JSON lines.

use std::fs;

use catga::Catga;
use serde_json::json;

use crate::saga_commands::billing::Served;
use crate::visits::Visits;

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_imported_and_its_export_moves_to_another_journal() {
    let dir = tempfile::tempdir().expect("a directory");
    let [old, moved] = ["old", "moved"].map(|name| dir.path().join(name).display().to_string());
    let start = || Served::start(Catga::builder().portable_events::<Visits>());
    let (source, target) = (start().await, start().await);
    let line = "{\"name\":\"visit.counted\",\"at\":\"2021-03-07\",\"data\":{\"page\":\"home\"}}\n";
    let import = format!("events import-lines {old} --name old --zone UTC");
    source.fails(&import, "cannot read");
    fs::write(&old, line.repeat(1200) + &line.replace("page", "side")).expect("written");
    Served::start(Catga::builder()).await.fails(&import, "portable_events");
    source.fails(&import, "line 1201: the data of `visit.counted`: it has no field `side`");
    fs::write(&old, line.repeat(1201)).expect("written");
    source.prints(&import, "imported 1 events; 1200 were imported before");
    source.prints(&import, "line 1000: imported 0 events");

    let export = format!("events export-lines --into {moved}");
    source.prints(&export, "exported 1201 events");
    source.fails(&export, "cannot create");
    let at = target.0.endpoint().expect("it serves");
    let done =
        crate::json_of(&["events", "import-lines", &moved, "--name", "a", "--at", at], dir.path());
    assert_eq!(done, json!({ "imported": 1201, "skipped": 0, "lines": 1201 }));

    fs::write(&old, line).expect("written");
    let other = format!("events import-lines {old} --name other --zone UTC");
    source.fails(&other, "--append");
    source.prints(&format!("{other} --append"), "imported 1 events");
}
