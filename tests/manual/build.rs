//! Takes the programs out of the guides and recipes, so that the tests run the manual's own text.
//!
//! A *program* is a block of Rust with a `#[service]`. Its name is the link to it, such as
//! `guide/reading.md#deciding-by-a-list`. The directory of that name in `OUT_DIR` gets these files:
//!
//! - `items.rs` has the types and functions.
//! - `builder-1.rs`, `routes-1.rs`, `shards-1.rs` and so on each have one expression, which a test evaluates for each shard.
//!
//! `programs.txt` lists the names.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The beginnings of the lines with which an item starts.
const ITEM_STARTS: &[&str] = &[
    "#[",
    "///",
    "async ",
    "const ",
    "contract!",
    "enum ",
    "fn ",
    "impl",
    "mod ",
    "pub ",
    "static ",
    "struct ",
    "trait ",
    "type ",
    "use ",
];

struct Program {
    name: String,
    code: String,
}

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let mut names = Vec::new();
    for folder in ["guide", "recipes"] {
        let directory = Path::new("../../docs").join(folder);
        println!("cargo::rerun-if-changed={}", directory.display());
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let page = format!("{folder}/{}", entry.file_name().display());
            if !page.ends_with(".md") {
                continue;
            }
            for Program { name, code } in programs(&page, &fs::read_to_string(entry.path())?) {
                if names.contains(&name) {
                    return Err(format!("{name} has two programs; give each a heading").into());
                }
                write(&out.join(&name), &code)?;
                names.push(name);
            }
        }
    }
    names.sort();
    Ok(fs::write(out.join("programs.txt"), names.join("\n"))?)
}

fn programs(page: &str, text: &str) -> Vec<Program> {
    let mut programs = Vec::new();
    let mut name = page.to_owned();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.starts_with("##") {
            name = format!("{page}#{}", anchor(line));
        } else if line.starts_with("```") {
            let block = lines.by_ref().take_while(|line| *line != "```");
            let code = block.filter_map(line_of_code).collect::<Vec<_>>().join("\n");
            if line.starts_with("```rust") && code.contains("#[service") {
                programs.push(Program { name: name.clone(), code });
            }
        }
    }
    programs
}

fn anchor(heading: &str) -> String {
    let mut title = heading.trim_start_matches('#').trim().to_lowercase();
    title.retain(|character| character.is_alphanumeric() || "_- ".contains(character));
    title.replace(' ', "-")
}

/// Uncovers a line that rustdoc hides. A hidden `async fn`, such as `send_mail`, stands for the world outside. It is
/// left out, and the test writes one that it can watch.
fn line_of_code(line: &str) -> Option<&str> {
    match line.strip_prefix("# ") {
        Some(hidden) if hidden.contains("async fn") => None,
        Some(hidden) => Some(hidden),
        None => Some(line),
    }
}

fn write(directory: &Path, code: &str) -> io::Result<()> {
    // A file of an earlier build must not stand in for an expression that the page has lost.
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::create_dir_all(directory)?;
    fs::write(directory.join("items.rs"), items(code))?;

    // The test chooses the host and the number of shards.
    let code = code.replace(".host(host.clone())", "").replace(".host(host)", "");
    let code = code.replace("\", 4)", "\", count)");
    let starts = [
        ("builder", "Catga::builder()"),
        ("routes", "Routes::new("),
        ("shards", "Shards::hashed("),
    ];
    for (kind, start) in starts {
        for (number, (at, _)) in (1..).zip(code.match_indices(start)) {
            fs::write(directory.join(format!("{kind}-{number}.rs")), chain(&code[at..]))?;
        }
    }
    Ok(())
}

/// Leaves out the statements outside any function, which rustdoc would put into a `main`.
fn items(code: &str) -> String {
    let mut items = String::new();
    let mut is_item = true;
    for line in code.lines() {
        if ITEM_STARTS.iter().any(|start| line.starts_with(start)) {
            is_item = true;
        } else if line.starts_with(char::is_alphabetic) {
            is_item = false;
        }
        if is_item {
            items.extend([line, "\n"]);
        }
    }
    items
}

/// The chain of calls with which `code` begins, without the call that starts a node or makes a router.
fn chain(code: &str) -> &str {
    let mut depth = 0;
    for (at, character) in code.char_indices() {
        let is_end = |end| code[at..].starts_with(end);
        if depth == 0 && [";", "}", ".start()", ".into_router("].into_iter().any(is_end) {
            return &code[..at];
        }
        match character {
            '(' | '{' => depth += 1,
            ')' | '}' => depth -= 1,
            _ => {}
        }
    }
    code
}
