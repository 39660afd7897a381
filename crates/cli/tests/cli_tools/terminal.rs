//! The binary `catga` in a terminal, and its completions in bash.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use catga::Routes;
use catga::prelude::*;

use crate::serving::{TOKEN, serve};
use crate::visits::{CountVisit, Counter};

/// What a line of the shell prints in a terminal with 60 columns.
fn in_terminal(line: &str, at: &str) -> String {
    let line = format!("stty cols 60; {}", line.replace("catga", env!("CARGO_BIN_EXE_catga")));
    let mut script = Command::new("script");
    script.env_clear().envs([("PATH", env!("PATH")), ("ADMIN_TOKEN", TOKEN), ("CATGA_AT", at)]);
    let output = script.args(["-qec", &line, "/dev/null"]).output().expect("util-linux has it");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).replace('\r', "")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn table_fits_the_terminal_and_keeps_its_ids_whole() {
    let node = Catga::builder().service(|_| Counter).start().await.expect("it starts");
    let page = "the page with a name that is longer than the terminal is wide, by far";
    node.send(CountVisit { page: page.into() }).await.expect("it counts");
    let position = node.position().to_string();
    let at = serve(&node, Routes::new("Visits")).await;
    let show = format!("catga history show 'visits/{page}'");
    let narrow = in_terminal(&show, at);
    assert!(narrow.lines().all(|line| line.len() <= 60), "{narrow}");
    assert!(narrow.contains(&position) && narrow.contains("far"), "{narrow}");
    let piped = in_terminal(&format!("COLUMNS=60 {show} | cat"), at);
    assert_eq!(piped.lines().count(), 2);
    assert_eq!(in_terminal(&format!("COLUMNS=300 {show}"), at), piped);
    assert!(in_terminal("catga history list", at).contains(page));
}

#[test]
fn bash_completes_the_second_word_whatever_the_program_is_called() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in ["shop", "order-cluster", "my-own-shop"] {
        let link = dir.path().join(name);
        symlink(env!("CARGO_BIN_EXE_catga"), &link).expect("a link");
        let output = Command::new(link).env_clear().args(["completions", "bash"]).output();
        let script = String::from_utf8(output.expect("it runs").stdout).expect("UTF-8");
        let function = name.replace('-', "__");
        let tab = format!(
            "COMP_WORDS=({name} members pro); COMP_CWORD=2; _{function} {name} pro members; echo $COMPREPLY"
        );
        let file = dir.path().join("tab.bash");
        fs::write(&file, format!("{script}\n{tab}\n")).expect("written");
        let output = Command::new("bash").arg(file).output().expect("bash runs");
        assert_eq!(output.stdout, b"promote\n", "{name}: {output:?}");
    }
}
