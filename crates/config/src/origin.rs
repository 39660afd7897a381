use std::fmt;
use std::path::PathBuf;

use catga_host::Environment;

/// Where a value comes from. A variable overrides the file, and the file overrides the code.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// `Loader::set`.
    Code,
    /// A file, with the number of the line.
    File(PathBuf, usize),
    /// An environment variable.
    Variable(String),
}

impl Origin {
    /// Reads the origin that `Config::variables` has under the `path` of a setting.
    pub(crate) fn stored(variables: &Environment, path: &'static str) -> Option<Self> {
        // A path without a dot may be a variable of the program.
        if !path.contains('.') {
            return None;
        }
        let text = variables.shared_secret(path).ok()??;
        Some(match text.rsplit_once(':').map(|(file, line)| (file, line.parse())) {
            Some((file, Ok(line))) => Self::File(file.into(), line),
            _ if text == "code" => Self::Code,
            _ => Self::Variable(text),
        })
    }

    #[cfg(feature = "loader")]
    pub(crate) fn rank(&self) -> u8 {
        match self {
            Self::Code => 0,
            Self::File(..) => 1,
            Self::Variable(_) => 2,
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code => f.write_str("code"),
            Self::File(path, line) => write!(f, "{}:{line}", path.display()),
            Self::Variable(name) => f.write_str(name),
        }
    }
}
