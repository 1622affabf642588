//! The message in the format of each chat.
//!
//! Findings quote names and logs that any tenant can write. That text must not format, link or mention anything, so only
//! the heading, which has nothing but counts, stands outside of the protected part.

use super::Chat;
use super::news::{News, Tone};
use serde::Serialize;
use std::ops::Range;

/// The news of one diagnosis that are spelt out. The others are counted, so that a large outage is no flood.
const MAX_SPELT_OUT: usize = 20;
/// The bytes of a message that are kept for the heading, the fences and the count of further news.
const FRAME: usize = 200;
/// The bytes of the labels.
const MAX_LABELS: usize = 300;
/// Breaks a sequence with a meaning, and is not seen.
const ZERO_WIDTH_SPACE: char = '\u{200b}';
/// Discord's flag against the previews of links.
const SUPPRESS_EMBEDS: u32 = 1 << 2;

#[derive(Serialize)]
struct SlackPost {
    text: String,
    mrkdwn: bool,
    /// With `none`, Slack makes no link of a URL. It looks for mentions only if a post has `link_names`.
    parse: &'static str,
    unfurl_links: bool,
    unfurl_media: bool,
}

#[derive(Serialize)]
struct MattermostPost {
    text: String,
}

#[derive(Serialize)]
struct DiscordPost {
    content: String,
    allowed_mentions: AllowedMentions,
    flags: u32,
}

#[derive(Default, Serialize)]
struct AllowedMentions {
    parse: Vec<String>,
}

/// Returns the bytes of a message. No character takes less than a byte, so this also keeps a limit in characters.
fn max_bytes(chat: Chat) -> usize {
    match chat {
        Chat::Discord => 2000,
        // Slack and older servers of Mattermost split a longer text, and ntfy makes an attachment of it.
        Chat::Slack | Chat::Mattermost | Chat::Ntfy => 4000,
    }
}

/// Returns a text in the form in which a chat shows it as it is. It is cut at a number of bytes.
fn escaped(chat: Chat, text: &str, max_bytes: usize) -> String {
    let mut result = String::new();
    let mut previous = ' ';
    for character in text.chars() {
        let length = result.len();
        match (chat, character) {
            (_, '\n') => result.push(character),
            _ if character.is_control() => result.push(char::REPLACEMENT_CHARACTER),
            (Chat::Slack, '&') => result.push_str("&amp;"),
            (Chat::Slack, '<') => result.push_str("&lt;"),
            (Chat::Slack, '>') => result.push_str("&gt;"),
            // Three backticks would end the block of code.
            (Chat::Mattermost | Chat::Discord, '`') if previous == '`' => result.extend([ZERO_WIDTH_SPACE, character]),
            // Mattermost rewrites Slack's `<!channel>`, `<@USER>` and `<URL|TEXT>` also in a block of code.
            (Chat::Mattermost, '<') => result.push('‹'),
            // An address or the digest of an image mentions no user, and stays fit for copying.
            (Chat::Slack | Chat::Mattermost | Chat::Discord, '@') if !previous.is_alphanumeric() => {
                result.extend([character, ZERO_WIDTH_SPACE]);
            }
            _ => result.push(character),
        }
        if result.len() + '…'.len_utf8() > max_bytes {
            result.truncate(length);
            result.push('…');
            break;
        }
        previous = character;
    }
    result
}

/// Returns the numbers of some news, such as `2 errors, 1 resolved`.
fn counts<'a>(news: impl Iterator<Item = &'a News> + Clone) -> String {
    let mut parts = Vec::new();
    for (tone, one, many) in [
        (Tone::Error, "error", "errors"),
        (Tone::Warning, "warning", "warnings"),
        (Tone::Resolved, "resolved", "resolved"),
    ] {
        match news.clone().filter(|news| news.tone == tone).count() {
            0 => {}
            1 => parts.push(format!("1 {one}")),
            count => parts.push(format!("{count} {many}")),
        }
    }
    parts.join(", ")
}

/// The headers and the body of the request that sends a message.
#[derive(Debug)]
pub struct Post {
    pub headers: Vec<(&'static str, String)>,
    pub body: Vec<u8>,
}

/// The news that fit into one request.
#[derive(Debug)]
pub struct Message {
    chat: Chat,
    tone: Tone,
    heading: String,
    /// The escaped text.
    body: String,
    /// The news that are left for the next message.
    pub postponed: Range<usize>,
}

impl Message {
    /// Returns a message with as many of the first news as fit.
    pub fn of(chat: Chat, news: &[News], labels: &[(&str, &str)]) -> Self {
        let labels: Vec<String> = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let labels = escaped(chat, &labels.join(" "), MAX_LABELS);
        let (spelt_out, counted) = news.split_at(news.len().min(MAX_SPELT_OUT));
        let room = max_bytes(chat) - FRAME - labels.len();
        let mut used = 0;
        let mut shown = Vec::new();
        for news in spelt_out {
            let text = escaped(chat, &news.text, room);
            if used + text.len() > room {
                break;
            }
            used += text.len() + "\n\n".len();
            shown.push((news.tone, text));
        }
        let postponed = shown.len()..spelt_out.len();
        let covered = spelt_out[..shown.len()].iter().chain(counted);
        shown.sort_by_key(|(tone, _)| *tone);
        let mut paragraphs: Vec<String> = shown.into_iter().map(|(_, text)| text).collect();
        if !labels.is_empty() {
            paragraphs.insert(0, labels);
        }
        if !counted.is_empty() {
            paragraphs.push(format!("And {} more: see `steer why`.", counted.len()));
        }
        Message {
            chat,
            tone: covered.clone().map(|news| news.tone).min().unwrap_or(Tone::Resolved),
            heading: format!("Steersman: {}", counts(covered)),
            body: paragraphs.join("\n\n"),
            postponed,
        }
    }

    /// Returns the message in the format of its chat.
    pub fn post(&self) -> Post {
        let Message { heading, body, .. } = self;
        match self.chat {
            Chat::Slack => json(&SlackPost {
                text: format!("{heading}\n{body}"),
                mrkdwn: false,
                parse: "none",
                unfurl_links: false,
                unfurl_media: false,
            }),
            Chat::Mattermost => json(&MattermostPost { text: self.fenced() }),
            Chat::Discord => json(&DiscordPost {
                content: self.fenced(),
                allowed_mentions: AllowedMentions::default(),
                flags: SUPPRESS_EMBEDS,
            }),
            Chat::Ntfy => {
                let (priority, emoji) = match self.tone {
                    Tone::Error => ("high", "rotating_light"),
                    Tone::Warning => ("default", "warning"),
                    Tone::Resolved => ("low", "white_check_mark"),
                };
                let headers = [
                    ("content-type", "text/plain; charset=utf-8"),
                    ("title", heading),
                    ("priority", priority),
                    ("tags", emoji),
                ];
                Post {
                    headers: headers.map(|(name, value)| (name, value.to_owned())).into(),
                    body: body.clone().into(),
                }
            }
        }
    }

    /// Returns the message with its body in a code block, which has no Markdown, links, emojis or mentions.
    fn fenced(&self) -> String {
        format!("**{}**\n```\n{}\n```", self.heading, self.body)
    }
}

fn json(post: &impl Serialize) -> Post {
    let body = serde_json::to_vec(post).expect("a post has only text keys");
    Post { headers: vec![("content-type", "application/json".to_owned())], body }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_diagnosis::server_not_live;

    #[test]
    fn the_text_of_users_stays_text() {
        let text = "<!channel> @all a@b.c & ```\u{0}";
        let of = |chat| escaped(chat, text, 100).replace(ZERO_WIDTH_SPACE, "_");
        assert_eq!(of(Chat::Slack), "&lt;!channel&gt; @_all a@b.c &amp; ```\u{fffd}");
        assert_eq!(of(Chat::Mattermost), "‹!channel> @_all a@b.c & `_`_`\u{fffd}");
        assert_eq!(of(Chat::Discord), "<!channel> @_all a@b.c & `_`_`\u{fffd}");
        assert_eq!(of(Chat::Ntfy), "<!channel> @all a@b.c & ```\u{fffd}");
        assert_eq!(escaped(Chat::Slack, "a&&&", 12), "a&amp;…");
    }

    #[test]
    fn any_number_of_news_of_any_length_fits_the_limit() {
        let cluster = "&".repeat(900);
        for chat in Chat::ALL {
            for text in ["short".to_owned(), "<`&@".repeat(2000)] {
                let mut finding = server_not_live("a", "");
                finding.cause = text;
                let news: Vec<News> = (0..1000).map(|_| News::new(&finding)).collect();
                let message = Message::of(chat, &news, &[("cluster", &cluster)]);
                let length = format!("**{}**\n```\n{}\n```", message.heading, message.body).len();
                assert!(length <= max_bytes(chat), "{chat:?}: {length}");
                assert!(message.postponed.start > 0 && message.postponed.end == MAX_SPELT_OUT);
                assert!(message.body.ends_with("And 980 more: see `steer why`."));
            }
        }
    }
}
