//! Static bearer tokens, in the format of kube-apiserver's `--token-auth-file`.

use anyhow::{Context as _, bail};
use std::path::Path;
use steersman::http::{TokenTable, User};

/// Reads lines of the form `TOKEN,USER,UID[,"GROUP,GROUP"]`.
///
/// # Errors
/// When the file cannot be read, or a line has no token, user or UID. Errors do not contain the
/// token.
pub(crate) fn read(path: &Path) -> anyhow::Result<TokenTable> {
    let context = || format!("cannot read the token file {}", path.display());
    let mut lines = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .trim(csv::Trim::All)
        .comment(Some(b'#'))
        .from_path(path)
        .with_context(context)?;
    let mut tokens = Vec::new();
    for line in lines.records() {
        let line = line.with_context(context)?;
        let number = line.position().map_or(0, csv::Position::line);
        let part = |at: usize| line.get(at).unwrap_or_default();
        if line.len() < 3 || part(0).is_empty() || part(1).is_empty() {
            bail!("{}, line {number}: expected TOKEN,USER,UID,\"GROUP,GROUP\"", path.display());
        }
        let groups: Vec<&str> = part(3).split(',').map(str::trim).filter(|group| !group.is_empty()).collect();
        tokens.push((part(0).to_owned(), User::new(part(1), &groups), part(2).to_owned()));
    }
    Ok(TokenTable::with_uids(tokens))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_those_of_kube_apiserver() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let read = |text: &str| {
            std::fs::write(file.path(), text).expect("written");
            super::read(file.path()).map_err(|error| format!("{error:#}"))
        };
        let tokens =
            read("secret,prometheus,1,\"system:monitoring, others\"\n# a remark\nother,ann,2\n").expect("good");
        assert!(format!("{tokens:?}").contains("system:monitoring"), "{tokens:?}");
        for bad in ["secret,prometheus\n", ",ann,1\n", "a,b,c\nsecret\n"] {
            let error = read(bad).expect_err(bad);
            assert!(error.contains("expected TOKEN,USER,UID") && !error.contains("secret"), "{error}");
        }
        assert!(super::read(Path::new("/nonexistent")).is_err());
    }
}
