//! `catga new`. The package `tests/starter` compiles the sources of its template, and runs their tests.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::starter::{clone, new, read};

fn names(dir: impl AsRef<Path>) -> BTreeSet<String> {
    let entries = fs::read_dir(dir).expect("a directory");
    entries
        .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
        .collect()
}

/// The lines of the TOML tables whose headers contain `part`, each with its header.
fn settings<'t>(manifest: &'t str, part: &str) -> BTreeSet<(&'t str, &'t str)> {
    let (mut header, mut found) = ("", BTreeSet::new());
    for line in manifest.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if line.starts_with('[') {
            header = line;
        } else if header.contains(part) {
            found.insert((header, line));
        }
    }
    found
}

#[test]
fn a_new_program_has_the_tested_sources_dependencies_and_profiles() {
    let (dir, clone) = (tempfile::tempdir().expect("a directory"), clone());
    let said = new(dir.path(), &["my-shop"]).expect("it is written");
    assert!(said.contains("cd my-shop") && said.contains("cargo run"), "{said}");
    let (program, sources) = (dir.path().join("my-shop"), clone.join("crates/cli/template/src"));
    assert_eq!(names(program.join("src")), names(&sources));
    for name in names(&sources) {
        assert_eq!(read(program.join("src").join(&name)), read(sources.join(&name)), "{name}");
    }
    assert_eq!(read(program.join("Cargo.lock")), read(clone.join("Cargo.lock")));
    assert!(read(program.join("README.md")).starts_with("# my-shop\n"));
    assert!(read(program.join(".gitignore")).contains("/data"));

    let manifest = read(program.join("Cargo.toml"));
    assert!(manifest.contains("name = \"my-shop\"") && !manifest.contains("{{"), "{manifest}");
    assert!(manifest.contains(&format!("path = \"{}/crates/catga\"", clone.display())));
    let dependencies = |manifest: &str| -> BTreeSet<String> {
        let lines = settings(manifest, "dependencies]").into_iter();
        lines.flat_map(|(_, line)| line.split([' ', '.']).next()).map(str::to_owned).collect()
    };
    assert_eq!(
        dependencies(&manifest),
        dependencies(&read(clone.join("tests/starter/Cargo.toml")))
    );
    // A program has one build for its runs and its tests.
    let ours = read(clone.join("Cargo.toml"));
    for profile in ["[profile.dev", "[profile.dist"] {
        let mut expected = settings(&ours, profile);
        // Only our tests want the assertions of openraft.
        expected.remove(&("[profile.dev.package.openraft]", "debug-assertions = true"));
        // Only our examples hash passwords.
        expected.remove(&("[profile.dev.package.argon2]", "opt-level = 3"));
        // A program builds our crates once, and does not edit them. So it can also afford to optimize two more.
        let mut written = settings(&manifest, profile);
        written.retain(|(table, _)| {
            !table.contains("catga-journal") && !table.contains("catga-engine")
        });
        written.retain(|(_, line)| *line != "incremental = false");
        assert_eq!(written, expected);
    }
    assert_eq!(settings(&manifest, "[profile.release"), settings(&ours, "[profile.release"));
    for manifest in [&manifest, &ours] {
        let allocator = manifest.lines().find(|line| line.starts_with("mimalloc"));
        assert!(allocator.is_some_and(|line| line.contains("no_thp")), "it would use huge pages");
    }
}

#[test]
fn a_bad_name_or_a_used_directory_is_named_and_nothing_is_written() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, why) in [
        ("type", "keyword"),
        ("self", "keyword"),
        ("test", "reserves"),
        ("proc_macro", "reserves"),
        ("catga", "dependencies"),
        ("catga_fleet", "dependencies"),
        ("serde", "dependencies"),
        ("tokio", "dependencies"),
        ("1st", "begins with"),
        ("my shop", "has only"),
        ("Shop", "a to z"),
        ("商店", "a to z"),
        ("", "begins with"),
        ("a/b", "is a path"),
        ("..", "is a path"),
        (&"a".repeat(65), "at most 64"),
    ] {
        let error = new(dir.path(), &[name]).expect_err(name);
        assert!(error.contains(why), "{name}: {error}");
    }
    let error = new(dir.path(), &["shop", "--catga", "."]).expect_err("it is no clone");
    assert!(error.contains("is not a clone of Catga"), "{error}");
    assert!(names(dir.path()).is_empty());

    fs::write(dir.path().join("file"), "mine").expect("a file");
    fs::create_dir(dir.path().join("shop")).expect("a directory");
    new(dir.path(), &["shop"]).expect("an empty directory is not used");
    fs::write(dir.path().join("shop/src/main.rs"), "mine").expect("a file");
    for (name, own) in [("shop", "shop/src/main.rs"), ("file", "file")] {
        assert!(new(dir.path(), &[name]).expect_err(name).contains("not an empty directory"));
        assert_eq!(read(dir.path().join(own)), "mine");
    }
}

#[test]
fn another_clone_may_have_any_path() {
    let dir = tempfile::tempdir().expect("a directory");
    let other = r#"a "b" \ 克隆"#;
    for file in
        ["Cargo.lock", "crates/catga/Cargo.toml", "crates/testkit/Cargo.toml", "fleet/Cargo.toml"]
    {
        let path = dir.path().join(other).join(file);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, "other").expect("a file");
    }
    new(dir.path(), &["shop", "--catga", other]).expect("it is written");
    assert!(read(dir.path().join("shop/Cargo.toml")).contains(r#"/a \"b\" \\ 克隆/fleet""#));
    assert_eq!(read(dir.path().join("shop/Cargo.lock")), "other");
}
