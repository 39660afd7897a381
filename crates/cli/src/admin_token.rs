//! The admin token of a node, which authorizes operators.

use std::path::PathBuf;

/// The file with the admin token in the data directory of a node.
pub const TOKEN_FILE: &str = "admin-token";

/// The token in `ADMIN_TOKEN`, if it is set.
///
/// # Errors
/// When an HTTP header cannot contain it.
pub fn operator_token() -> Result<Option<String>, String> {
    let token =
        crate::config::settings().http.admin_token.get().map_err(|error| error.to_string())?;
    let fits = |token: &String| token.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if token.as_ref().is_none_or(fits) {
        return Ok(token);
    }
    Err("ADMIN_TOKEN contains a character that is not allowed in an HTTP header: use only printable \
         ASCII characters"
        .to_owned())
}

/// The source of an admin token.
pub(crate) enum TokenSource {
    /// `ADMIN_TOKEN`, or its setting.
    Variable,
    File(PathBuf),
}

impl TokenSource {
    /// What to do if a node rejects the token.
    pub(crate) fn advice(&self) -> String {
        match self {
            Self::Variable => "the token is from ADMIN_TOKEN, or from its setting in the configuration: set it to \
                               the token of that node, or unset it and set DATA_DIR to the node's data directory"
                .to_owned(),
            Self::File(path) => format!(
                "the token is from {}: run this command with DATA_DIR=… for the data directory of that node, \
                 or set ADMIN_TOKEN to its token",
                path.display()
            ),
        }
    }
}
