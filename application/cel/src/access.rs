//! Answers for the `authorizer` of admission expressions.

use serde_json::Value;
use std::collections::BTreeMap;

/// The authorization decisions that an evaluation knows, and those that it lacks.
///
/// Evaluation cannot wait. A check without an answer fails and leaves a question. The caller
/// answers the questions and evaluates again, until none is left. The cost of a check limits the
/// rounds to 30.
#[derive(Debug, Default)]
pub struct Access {
    answers: BTreeMap<String, (bool, String)>,
    questions: Vec<String>,
}

impl Access {
    /// Takes the open questions. Each has `verb` and either `path`, or `group`, `resource` and
    /// optionally `subresource`, `namespace` and `name`. `user` replaces the user of the request.
    pub fn take_questions(&mut self) -> Vec<Value> {
        self.questions.drain(..).filter_map(|text| serde_json::from_str(&text).ok()).collect()
    }

    /// Records the decision about a question.
    pub fn answer(&mut self, question: &Value, allowed: bool, reason: String) {
        self.answers.insert(question.to_string(), (allowed, reason));
    }

    pub(crate) fn decide(&mut self, question: &Value) -> Option<&(bool, String)> {
        let question = question.to_string();
        let answer = self.answers.get(&question);
        if answer.is_none() && !self.questions.contains(&question) {
            self.questions.push(question);
        }
        answer
    }
}
