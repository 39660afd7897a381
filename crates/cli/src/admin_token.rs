//! The admin token of a node, which authorizes operators.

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
