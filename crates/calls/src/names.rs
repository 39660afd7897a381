//! The names that can be part of a subject of NATS and of a path.

const APPLICATION_BYTES_MAX: usize = 64;

fn is_token(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Checks the name of an application.
///
/// # Errors
/// Says why it is invalid.
pub fn check_application(name: &str) -> Result<(), String> {
    if is_token(name) && name.len() <= APPLICATION_BYTES_MAX {
        return Ok(());
    }
    Err(format!(
        "{name:?} cannot name an application: use 1 to {APPLICATION_BYTES_MAX} letters, digits, `-` and `_`"
    ))
}

/// Checks the name of a message that crosses between applications.
///
/// # Errors
/// Says why it is invalid.
pub fn check_message(name: &str) -> Result<(), String> {
    if name.split('.').all(is_token) && name.len() <= 255 {
        return Ok(());
    }
    Err(format!(
        "{name:?} cannot name a message between applications: use letters, digits, `-` and `_`, in parts that `.` \
         separates"
    ))
}
