//! Finds the admin token of a node, which authorizes operators.

use std::path::{Path, PathBuf};

use catga::host::read_text;

use crate::node::NodeApi;

/// The file with the admin token in the data directory of a node.
pub const TOKEN_FILE: &str = "admin-token";

/// The token in `ADMIN_TOKEN`, if it is set.
///
/// # Errors
/// When an HTTP header cannot contain it.
pub fn operator_token() -> Result<Option<String>, String> {
    let token =
        crate::config::variables().secret("ADMIN_TOKEN").map_err(|error| error.to_string())?;
    let fits = |token: &String| token.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if token.as_ref().is_none_or(fits) {
        return Ok(token);
    }
    Err("ADMIN_TOKEN contains a character that is not allowed in an HTTP header: use only printable \
         ASCII characters"
        .to_owned())
}

/// The admin token of the node `api`: from `ADMIN_TOKEN`, or from its data directory, which is `dir` or the
/// subdirectory with its name.
pub(crate) async fn token_for(api: &mut NodeApi, dir: &Path) -> Result<String, String> {
    if let Some(token) = operator_token()? {
        return Ok(token);
    }
    let mut path = dir.join(TOKEN_FILE);
    if !path.exists() {
        path = directory_of(&api.name().await?, dir).join(TOKEN_FILE);
    }
    read_text(&path).map_err(|error| {
        format!(
            "cannot read the admin token in {}: {error}\nrun this command on the machine of the node and \
             with its DATA_DIR, or set ADMIN_TOKEN",
            path.display()
        )
    })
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
    // A name with a separator, or one that consists of dots, could be a path outside of `dir`.
    let mut name = node.replace(std::path::is_separator, "_");
    if name.chars().all(|char| char == '.') {
        name = name.replace('.', "_");
    }
    dir.join(name)
}
