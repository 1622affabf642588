//! The few variables that a preview shares with the live project.
//!
//! A preview runs unreviewed code, including migrations, so it must not get the live project's database URL or
//! passwords. It does need the settings that select the project and its files, and the hostnames, which it prefixes.

use super::interpolate::Variables;
use super::node::Node;
use super::reader::{Reader, Source, join};
use crate::input::{Files, Input};
use std::path::Path;

/// The live project's variables, from its file and from its environment's definition.
pub(super) struct LiveVariables {
    variables: Variables,
    /// True if the command names the live project's file, and so asks for all of its variables.
    are_shared: bool,
}

impl LiveVariables {
    pub(super) fn read(directory: &Path, input: &Input, files: &dyn Files) -> Self {
        let path = directory.join(input.variant.as_ref().map_or(".env".to_owned(), |name| format!(".env.{name}")));
        let are_shared = input.env_files.iter().any(|named| join(&input.directory, named) == path);
        // The file is not one of the preview's, so errors and warnings in it are ignored.
        let mut reader = Reader::new(files, &input.directory);
        let outer = [&input.variant_variables, &input.environment];
        let mut variables = reader.variables(&[Source::required(path)], &outer).unwrap_or_default();
        variables.extend(input.variant_variables.clone());
        LiveVariables { variables, are_shared }
    }

    /// Returns the variables that a preview has before it reads its files. The shell may have loaded the live
    /// project's file, so a variable with the live value is left out.
    pub(super) fn outer(&self, input: &Input) -> Variables {
        let mut outer = self.variables.clone();
        outer.retain(|name, _| name.starts_with("COMPOSE_"));
        let own = input.environment.iter().filter(|(name, value)| self.variables.get(*name) != Some(*value));
        outer.extend(own.map(|(name, value)| (name.clone(), value.clone())));
        if self.are_shared {
            outer.extend(input.variant_variables.clone());
        }
        outer
    }

    /// Adds the variables that the hostnames in some documents use, unless the preview sets them itself.
    pub(super) fn add_hostnames(&self, documents: &mut [Node], variables: &mut Variables) {
        let mut names = Vec::new();
        for document in documents {
            for key in ["host", "hosts", "redirect_from"] {
                let nodes = document.select(&format!("services.*.x-steersman.{key}"));
                names.extend(nodes.into_iter().flat_map(|node| referenced_names(&node.to_json().to_string())));
            }
        }
        for (name, value) in names.iter().filter_map(|name| self.variables.get_key_value(name)) {
            variables.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }
}

/// Returns the names of the variables in a text.
fn referenced_names(text: &str) -> Vec<String> {
    let is_in_name = |character: &char| character.is_ascii_alphanumeric() || *character == '_';
    text.split('$').skip(1).map(|rest| rest.trim_start_matches('{').chars().take_while(is_in_name).collect()).collect()
}
