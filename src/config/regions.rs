//! The settings of single regions, whose names have a part that users choose: `cross-region.regions.NAME.endpoint`.

use super::{Config, ConfigError, RegionEndpoint, Setting};
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::check_region_name;

/// The start of their names. A file may leave out its first word.
const PREFIX: &str = "cross-region.regions.";

const ENDPOINT: &str = "endpoint";
const HEALTH_CHECK_PATH: &str = "health-check-path";

/// Their description in the list of all settings.
pub(super) const ABOUT: &str = "# cross-region.regions.NAME.endpoint is the URL at which clients reach a region; the leader checks it at \
                                cross-region.regions.NAME.health-check-path, by default /health\n";

/// Returns the region and the last word of such a setting; `None` for any other name.
pub(super) fn parse_name(name: &str) -> Option<(&str, &str)> {
    let name = name.strip_prefix("cross-region.").unwrap_or(name);
    let (region, field) = name.strip_prefix("regions.")?.rsplit_once('.')?;
    [ENDPOINT, HEALTH_CHECK_PATH].contains(&field).then_some((region, field))
}

fn check(region: &str, field: &str, value: &str) -> Result<(), String> {
    check_region_name(region)?;
    let is_path = value.starts_with('/') && value.bytes().all(|byte| byte.is_ascii_graphic());
    match field {
        ENDPOINT if value.parse::<RegionEndpoint>().is_err() => {
            Err("expected a URL such as https://west.example.com:8081".to_owned())
        }
        HEALTH_CHECK_PATH if !is_path => Err("expected a path such as /health".to_owned()),
        _ => Ok(()),
    }
}

/// Returns `true` for two spellings of one region. Environment variables have neither small letters nor hyphens.
fn is_same_region(a: &str, b: &str) -> bool {
    a.replace('_', "-").eq_ignore_ascii_case(&b.replace('_', "-"))
}

impl Config {
    /// Sets a setting of a region, as [`parse_name`] has returned it. An empty value unsets it.
    pub(super) fn set_of_region(
        &mut self,
        region: &str,
        field: &str,
        value: &str,
        origin: &str,
    ) -> Result<(), ConfigError> {
        let name = format!("{PREFIX}{region}.{field}");
        let value = value.trim().to_owned();
        let origin = origin.to_owned();

        // The earlier value may be stored under another spelling of the region.
        self.0.retain(|known, _| {
            parse_name(known).is_none_or(|(known_region, known_field)| {
                known_field != field || !is_same_region(known_region, region)
            })
        });
        if value.is_empty() {
            return Ok(());
        }

        if let Err(reason) = check(region, field, &value) {
            return Err(ConfigError::Value { origin, name, value, reason });
        }
        self.0.insert(name, Setting { value, origin });
        Ok(())
    }

    /// Returns the values of one setting by region. Regions that are `known` have their spelling from there.
    fn of_regions<'a>(
        &'a self,
        field: &'a str,
        known: &'a [String],
    ) -> impl Iterator<Item = (String, &'a str)> {
        self.0.iter().filter_map(move |(name, setting)| {
            let (region, _) = parse_name(name).filter(|name| name.1 == field)?;
            let known = known.iter().find(|known| is_same_region(known, region));
            Some((known.map_or(region, String::as_str).to_owned(), &*setting.value))
        })
    }

    /// Returns the endpoints by region.
    #[doc(hidden)]
    pub fn region_endpoints(&self, known: &[String]) -> BTreeMap<String, RegionEndpoint> {
        self.of_regions(ENDPOINT, known)
            .filter_map(|(region, url)| Some((region, url.parse().ok()?)))
            .collect()
    }

    /// Returns the paths at which endpoints are checked, by region.
    #[doc(hidden)]
    pub fn region_check_paths(&self, known: &[String]) -> BTreeMap<String, String> {
        self.of_regions(HEALTH_CHECK_PATH, known)
            .map(|(region, path)| (region, path.to_owned()))
            .collect()
    }
}
