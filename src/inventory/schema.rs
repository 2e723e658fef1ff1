//! Generates the JSON Schema of inventories, for editors, from the declared keys. The entry point
//! is [`inventory_json_schema`].

use serde_json::{Map, Value, json};

use super::document::inventory_keys;
use super::keys::{FieldSchema, SectionSchema, ValueShape};
use super::value::yes_no::{NO_WORDS, YES_WORDS};

/// Returns the JSON Schema (draft 2020-12) of an inventory.
pub fn inventory_json_schema() -> Value {
    let mut definitions = Map::new();
    let mut top = section_to_schema(&inventory_keys(), &mut definitions);
    top["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
    top["title"] = json!("mfsctl inventory");
    top["$defs"] = Value::Object(definitions);
    top
}

/// Returns the JSON Schema of a mapping, and adds those of its nested mappings to `definitions`.
fn section_to_schema(section: &SectionSchema, definitions: &mut Map<String, Value>) -> Value {
    let properties: Map<String, Value> = section
        .fields
        .iter()
        .map(|f| (f.key.to_owned(), field_to_schema(f, definitions)))
        .collect();
    let required: Vec<&str> = section.fields.iter().filter(|f| f.required).map(|f| f.key).collect();
    let free = json!({ "^x-": true });
    json!({
        "type": "object",
        "additionalProperties": false,
        "required": required,
        "properties": properties,
        "patternProperties": free,
    })
}

/// Returns the JSON Schema of a key's value, with its description.
fn field_to_schema(field: &FieldSchema, definitions: &mut Map<String, Value>) -> Value {
    let mut value = shape_to_schema(&field.shape, definitions);
    value["description"] = json!(field.about);
    value
}

/// Returns the JSON Schema of a value type, and adds those of nested mappings to `definitions`.
fn shape_to_schema(shape: &ValueShape, definitions: &mut Map<String, Value>) -> Value {
    match shape {
        ValueShape::Text => json!({ "type": ["string", "number"] }),
        ValueShape::Secret => json!({ "type": ["string", "number"], "minLength": 1 }),
        ValueShape::Bool => {
            let words = [YES_WORDS, NO_WORDS].concat();
            json!({ "anyOf": [{ "type": "boolean" }, { "enum": words }] })
        }
        ValueShape::Int(low, high) => json!({
            "type": "integer",
            "minimum": low,
            "maximum": high,
        }),
        ValueShape::Number => json!({ "type": "number" }),
        ValueShape::Seconds => json!({ "type": "number", "minimum": 0 }),
        ValueShape::Duration => json!({ "type": "string", "pattern": "^[+Pp]?[Tt]?[0-9.]" }),
        ValueShape::Size | ValueShape::Rate => {
            json!({ "type": ["string", "integer"], "pattern": "^[0-9.]+ *[A-Za-z/]*$" })
        }
        ValueShape::Schedule => json!({ "type": "string", "minLength": 1 }),
        ValueShape::OneOf(words) => json!({ "enum": words }),
        ValueShape::List(item) => {
            json!({ "type": "array", "items": shape_to_schema(item, definitions) })
        }
        ValueShape::Settings => json!({
            "type": "object",
            "propertyNames": { "pattern": "^[A-Z0-9_]+$" },
            "additionalProperties": { "type": ["string", "number", "boolean"] },
        }),
        ValueShape::Section(inner) => section_reference(inner, definitions),
        ValueShape::NamedSections(inner) => {
            json!({
                "type": "object",
                "additionalProperties": section_reference(inner, definitions),
            })
        }
        ValueShape::AnyOf(shapes) => {
            json!({
                "anyOf": shapes.iter().map(|s| shape_to_schema(s, definitions)).collect::<Vec<_>>(),
            })
        }
    }
}

/// Returns a `$ref` to the definition of a section, which is added to `definitions` on first use.
fn section_reference(inner: &SectionSchema, definitions: &mut Map<String, Value>) -> Value {
    if !definitions.contains_key(inner.name) {
        definitions.insert(inner.name.to_owned(), Value::Null);
        let value = section_to_schema(inner, definitions);
        definitions.insert(inner.name.to_owned(), value);
    }
    json!({ "$ref": format!("#/$defs/{}", inner.name) })
}
