//! The page that visitors get while an Ingress is in maintenance mode.

use steersman_domain::views::ingress::MAINTENANCE;
use steersman_domain::{ObjectMeta, Str};

/// The size limit for a custom page. Every gateway keeps the page in memory, and all of an object's annotations share
/// 256 KiB.
pub const MAX_PAGE_BYTES: usize = 64 * 1024;
/// The annotation value that selects the default page.
pub const DEFAULT_PAGE: &str = "true";
const DEFAULT_MESSAGE: &str = "This site is down for maintenance. Please try again in a few minutes.";

/// Returns a page that shows a plain text message.
pub fn page_with_message(message: &str) -> String {
    let message = message.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\"><title>Down for maintenance</title>\
         <body style=\"font: 1.2rem/1.5 system-ui, sans-serif; max-width: 34rem; margin: 20vh auto; padding: 1rem\">\n\
         <h1>Down for maintenance</h1>\n<p>{message}</p>\n</body></html>\n"
    )
}

/// Returns an Ingress's maintenance page, if it is in maintenance mode. An oversized page gives way to the default one,
/// so that the site still stops taking requests.
pub(crate) fn page_of(ingress: &ObjectMeta) -> Option<Str> {
    let value = ingress.annotations.get(MAINTENANCE)?;
    let is_custom = !value.is_empty() && value != DEFAULT_PAGE && value.len() <= MAX_PAGE_BYTES;
    Some(if is_custom { value.clone() } else { page_with_message(DEFAULT_MESSAGE).into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_stays_text_and_an_oversized_page_is_replaced() {
        assert!(page_with_message("<script> & more").contains("<p>&lt;script&gt; &amp; more</p>"));
        let mut ingress = ObjectMeta::default();
        assert_eq!(page_of(&ingress), None);
        ingress.annotations.insert(MAINTENANCE, "<h1>Back soon</h1>".into());
        assert_eq!(page_of(&ingress).as_deref(), Some("<h1>Back soon</h1>"));
        ingress.annotations.insert(MAINTENANCE, "x".repeat(MAX_PAGE_BYTES + 1).into());
        assert!(page_of(&ingress).is_some_and(|page| page.contains(DEFAULT_MESSAGE)));
    }
}
