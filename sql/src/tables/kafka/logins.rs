//! Translates the logins and certificates of Java's client, whose properties depend on each other, into those of librdkafka.

use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use regex::Regex;

const JAAS: &str = "properties.sasl.jaas.config";

/// The options of Java's login modules, and the properties for them.
const LOGIN_OPTIONS: [(&str, &str); 5] = [
    ("username", "sasl.username"),
    ("password", "sasl.password"),
    ("clientId", "sasl.oauthbearer.client.id"),
    ("clientSecret", "sasl.oauthbearer.client.secret"),
    ("scope", "sasl.oauthbearer.scope"),
];

pub fn translate(options: &mut Options) -> PlanResult {
    let is_pem = |store| {
        options.text(&format!("properties.ssl.{store}.type")).is_some_and(|kind| kind == "PEM")
    };
    let [has_pem_authority, has_pem_key] = ["truststore", "keystore"].map(is_pem);

    for option in std::mem::take(&mut options.0) {
        let renamed = |name: &str| Setting { name: format!("properties.{name}"), ..option.clone() };
        match option.name.strip_prefix("properties.").unwrap_or_default() {
            // The connector itself knows Amazon's module.
            "sasl.jaas.config" if !option.value.contains("IAMLoginModule") => {
                options.0.extend(login(&option)?)
            }
            "sasl.login.callback.handler.class"
                if option.value.ends_with(".OAuthBearerLoginCallbackHandler") =>
            {
                options.0.push(Setting::implied("properties.sasl.oauthbearer.method", "oidc"));
            }
            "ssl.truststore.location" if has_pem_authority => {
                options.0.push(renamed("ssl.ca.location"))
            }
            "ssl.keystore.location" if has_pem_key => {
                options.0.extend(["ssl.certificate.location", "ssl.key.location"].map(renamed))
            }
            "ssl.endpoint.identification.algorithm" if option.value.is_empty() => {
                options.0.push(Setting { value: "none".to_owned(), ..option });
            }
            _ => options.0.push(option),
        }
    }
    Ok(())
}

/// Reads `..PlainLoginModule required username="ann" password="secret";`. No message shows a part of it.
fn login(jaas: &Setting) -> PlanResult<Vec<Setting>> {
    const OPTION: &str = r#"([\w.]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s;"']+))"#;
    let pattern = |text: &str| Regex::new(text).expect("it is valid");

    let whole = pattern(&format!(
        r"^\s*[\w.]*(Plain|Scram|OAuthBearer)LoginModule\s+\w+(\s+{OPTION})*\s*;?\s*$"
    ));
    if !whole.is_match(&jaas.value) {
        refuse!(at: jaas.position, "invalid '{JAAS}': expected a login module for PLAIN, SCRAM or OAUTHBEARER, as in 'PlainLoginModule required username=\"ann\" password=\"${{PASSWORD}}\";'");
    }

    let mut properties = Vec::new();
    for found in
        pattern(OPTION).captures_iter(&jaas.value).filter(|found| &found[1] != "serviceName")
    {
        let Some((_, property)) = LOGIN_OPTIONS.iter().find(|(name, _)| *name == &found[1]) else {
            let known = LOGIN_OPTIONS.map(|(name, _)| name).join(", ");
            refuse!(at: jaas.position, "'{JAAS}' may only have {known}; set the others as properties of librdkafka");
        };
        let written = found.iter().skip(2).flatten().next().map_or("", |value| value.as_str());
        let value = pattern(r"\\(.)").replace_all(written, "$1").into_owned();
        properties.push(Setting {
            name: format!("properties.{property}"),
            value,
            position: jaas.position,
        });
    }
    Ok(properties)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(written: &[(&str, &str)]) -> PlanResult<Vec<String>> {
        let settings = written
            .iter()
            .map(|(name, value)| Setting::implied(&format!("properties.{name}"), value));
        let mut options = Options(settings.collect());
        translate(&mut options)?;
        Ok(options
            .0
            .iter()
            .map(|option| format!("{}={}", &option.name["properties.".len()..], option.value))
            .collect())
    }

    #[test]
    fn a_password_keeps_its_quotes_and_semicolons() {
        let jaas = r#"shaded.org.apache.kafka.ScramLoginModule required username=ann password = "a\"; b=c\\";"#;
        assert_eq!(
            translated(&[("sasl.jaas.config", jaas)]).unwrap(),
            ["sasl.username=ann", r#"sasl.password=a"; b=c\"#]
        );
    }

    #[test]
    fn other_logins_are_refused_without_their_text() {
        for jaas in [
            "Krb5LoginModule required keyTab=tulip;",
            "ScramLoginModule required tulip=true;",
            "PlainLoginModule required password=\"tulip",
        ] {
            let message = translated(&[("sasl.jaas.config", jaas)]).unwrap_err().to_string();
            assert!(!message.contains("tulip"), "{message}");
        }
    }

    #[test]
    fn only_stores_in_pem_are_translated() {
        let store = |kind| {
            translated(&[("ssl.truststore.location", "a"), ("ssl.truststore.type", kind)])
                .unwrap()
                .remove(0)
        };
        assert_eq!(["PEM", "JKS"].map(store), ["ssl.ca.location=a", "ssl.truststore.location=a"]);
    }
}
