//! The file of `--counts`, which keeps the counts of each commit apart.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{Write, read_to_string};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A JSON file with one `T` for each commit. Concurrent runs can share it.
#[derive(Debug)]
pub struct CountsFile<T> {
    path: PathBuf,
    commit: String,
    counts: PhantomData<T>,
}

impl<T: Default + Serialize + DeserializeOwned> CountsFile<T> {
    /// Opens or creates the file, so that a wrong path is found before a long run of `commit`.
    ///
    /// # Errors
    /// If the file cannot be read or written, or has other contents.
    pub fn open(path: &Path, commit: String) -> Result<Self> {
        let file = Self { path: path.to_owned(), commit, counts: PhantomData };
        file.rewrite(|_| {})?;
        Ok(file)
    }

    /// Changes the counts of the commit.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn change(&self, change: impl FnOnce(&mut T)) -> Result<()> {
        self.rewrite(|all| change(all.entry(self.commit.clone()).or_default()))
    }

    fn rewrite(&self, change: impl FnOnce(&mut BTreeMap<String, T>)) -> Result<()> {
        let path = self.path.display();
        let file = OpenOptions::new().read(true).append(true).create(true).open(&self.path);
        let mut file = file.with_context(|| format!("write {path}"))?;
        let text = file.lock().and_then(|()| read_to_string(&file));
        let mut all = match text.with_context(|| format!("read {path}"))?.as_str() {
            "" => BTreeMap::new(),
            text => serde_json::from_str(text).with_context(|| {
                format!("{path} has other contents than counts of such runs; remove it, or name a new file")
            })?,
        };
        change(&mut all);
        let text = serde_json::to_string_pretty(&all)? + "\n";
        let written = file.set_len(0).and_then(|()| file.write_all(text.as_bytes()));
        written.with_context(|| format!("write {path}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_counts_of_the_same_commit_are_added() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("counts.json");
        for commit in ["abc", "def", "abc"] {
            let file = CountsFile::<u64>::open(&path, commit.into()).expect("opened");
            file.change(|runs| *runs += 1).expect("added");
        }
        assert!(CountsFile::<crate::Counts>::open(&path, "abc".into()).is_err());
        let text = std::fs::read_to_string(&path).expect("read");
        assert_eq!(String::from_iter(text.split_whitespace()), r#"{"abc":2,"def":1}"#);
    }
}
