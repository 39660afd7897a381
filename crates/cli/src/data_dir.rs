//! Finds the data directories of nodes.

use std::fs;
use std::path::{Path, PathBuf};

use catga::VariableError;

use crate::config;

/// Where nodes keep their data if `DATA_DIR` is not set.
const DATA: &str = "data";

/// `DATA_DIR`: a data directory, or the parent of several.
pub(crate) fn data_dirs() -> Result<PathBuf, VariableError> {
    Ok(config::settings().node.data_dir.get()?.unwrap_or_else(|| DATA.into()))
}

/// The data directory `given`, or else the directory of the node that the environment describes.
pub(crate) fn data_dir(given: Option<PathBuf>) -> Result<PathBuf, VariableError> {
    let settings = config::settings();
    if let Some(dir) = given.map_or_else(|| settings.node.data_dir.get(), |dir| Ok(Some(dir)))? {
        return Ok(dir);
    }
    if let Some(node) = settings.node.name.get()? {
        return Ok(directory_of(&node, DATA.as_ref()));
    }
    let first = Path::new(DATA).join("node1");
    let others = fs::read_dir(DATA).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut nodes = others.filter(|dir| dir.join("identity").exists());
    match (first.exists(), nodes.next(), nodes.next()) {
        // Exactly one node has a directory under `data`.
        (false, Some(only), None) => Ok(only),
        _ => Ok(first),
    }
}

/// The data directory of the node `node`, if the data directories of several nodes are in `dir`.
///
/// ```
/// use std::path::Path;
///
/// assert_eq!(catga_cli::directory_of("node1", Path::new("data")), Path::new("data/node1"));
/// assert_eq!(catga_cli::directory_of("..", Path::new("data")), Path::new("data/__"));
/// ```
pub fn directory_of(node: &str, dir: &Path) -> PathBuf {
    // A node name with a separator, or of dots only, could be a path outside of `dir`.
    let mut name = node.replace(std::path::is_separator, "_");
    if name.chars().all(|char| char == '.') {
        name = name.replace('.', "_");
    }
    dir.join(name)
}
