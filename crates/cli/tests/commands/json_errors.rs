//! With `-o json`, an error is JSON with a code.

use std::error::Error;
use std::fs;

use catga::Routes;
use catga::prelude::*;
use serde_json::Value;

use crate::{catga, serve};

#[tokio::test(flavor = "multi_thread")]
async fn an_error_has_a_code_for_scripts() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("notes.txt"), "")?;
    let (other, missing) = (dir.path().display(), dir.path().join("missing"));
    let missing = missing.display();
    let node = Catga::builder().start().await?;
    let at = serve(&node, Routes::new("Visits")).await;
    for (line, code) in [
        (format!("verify {missing}"), "not-found"),
        (format!("backups {missing}"), "not-found"),
        (format!("restore {missing} --into {missing}2 --name node1"), "not-found"),
        (format!("backups {other}"), "not-backups"),
        (format!("sends retry reminder --at {at}"), "not-found"),
        (format!("status --at {}", at.replace("http:", "https:")), "unreachable"),
        ("sends list --limit 0".to_owned(), "invalid-arguments"),
    ] {
        let words: Vec<_> = line.split(' ').chain(["-o", "json"]).collect();
        let output = catga(&words, dir.path());
        assert!(!output.status.success() && output.stdout.is_empty(), "{line}: {output:?}");
        let error: Value = serde_json::from_slice(&output.stderr).expect(&line);
        assert!(error["code"] == code && error["detail"].is_string(), "{line}: {error}");
    }
    Ok(())
}
