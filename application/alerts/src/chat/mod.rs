//! Messages for Slack, Mattermost, Discord and ntfy. People read them, so a finding is announced once when it is new and
//! once when it is resolved, and the news of one diagnosis share a message.

mod format;
mod news;

pub use format::{Message, Post};
pub use news::{Announced, Announcement, News};

/// A service whose incoming webhook takes messages for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chat {
    Slack,
    Mattermost,
    Discord,
    Ntfy,
}

impl Chat {
    pub const ALL: [Chat; 4] = [Chat::Slack, Chat::Mattermost, Chat::Discord, Chat::Ntfy];

    /// Returns the text before the scheme of its URLs.
    pub fn prefix(self) -> &'static str {
        match self {
            Chat::Slack => "slack+",
            Chat::Mattermost => "mattermost+",
            Chat::Discord => "discord+",
            Chat::Ntfy => "ntfy+",
        }
    }
}
