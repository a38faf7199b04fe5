package enum OpenAPI {
    package static var answer: MailAPIAnswer {
        var answer = MailAPIAnswer(status: 200)
        answer.body = Array(description.utf8)
        return answer
    }

    /// Baton's own API, for people and for programs that make clients of it.
    static let description = #"""
        {
          "openapi": "3.1.0",
          "info": {
            "title": "Baton", "version": "1",
            "description": "Sends mail. 202 means that it is on the disks of a majority of the nodes, as 250 does in SMTP."
          },
          "security": [{ "key": [] }],
          "paths": {
            "/api/v1/messages": {
              "post": {
                "operationId": "sendMessage", "summary": "Sends a message",
                "parameters": [{ "$ref": "#/components/parameters/idempotencyKey" }],
                "requestBody": { "required": true, "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Message" } } } },
                "responses": {
                  "200": { "description": "With test: it would be taken", "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Taken" } } } },
                  "202": { "description": "Taken", "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Taken" } } } },
                  "default": { "$ref": "#/components/responses/error" }
                }
              }
            },
            "/api/v1/messages/batch": {
              "post": {
                "operationId": "sendMessages", "summary": "Sends up to 500 messages, each by itself",
                "parameters": [{ "$ref": "#/components/parameters/idempotencyKey" }],
                "requestBody": { "required": true, "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Batch" } } } },
                "responses": {
                  "200": { "description": "With test: they would be taken", "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Results" } } } },
                  "202": { "description": "All were taken", "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Results" } } } },
                  "207": { "description": "Some were refused: look at each, they are in your order", "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Results" } } } },
                  "default": { "$ref": "#/components/responses/error" }
                }
              }
            },
            "/api/v1/messages/{id}": {
              "get": {
                "operationId": "getMessage", "summary": "What became of a message, for each recipient",
                "parameters": [{ "name": "id", "in": "path", "required": true, "schema": { "type": "string" } }],
                "responses": {
                  "200": { "description": "Its state", "content": { "application/json": { "schema": { "$ref": "#/components/schemas/State" } } } },
                  "default": { "$ref": "#/components/responses/error" }
                }
              }
            }
          },
          "components": {
            "securitySchemes": { "key": { "type": "http", "scheme": "bearer" } },
            "parameters": {
              "idempotencyKey": {
                "name": "Idempotency-Key", "in": "header", "schema": { "type": "string", "minLength": 1, "maxLength": 256 },
                "description": "Names the request: the same one again within 24 hours is answered as the first, and sends nothing"
              }
            },
            "responses": {
              "error": { "description": "Nothing was taken", "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } } }
            },
            "schemas": {
              "Mailboxes": {
                "description": "Ann <ann@example.com>, or several",
                "oneOf": [{ "type": "string" }, { "type": "array", "items": { "type": "string" } }]
              },
              "Message": {
                "type": "object", "additionalProperties": false, "anyOf": [{ "required": ["from", "to"] }, { "required": ["raw"] }],
                "properties": {
                  "from": { "type": "string", "examples": ["Shop <shop@example.com>"] },
                  "to": { "$ref": "#/components/schemas/Mailboxes" },
                  "cc": { "$ref": "#/components/schemas/Mailboxes" },
                  "bcc": { "$ref": "#/components/schemas/Mailboxes" },
                  "replyTo": { "$ref": "#/components/schemas/Mailboxes" },
                  "bouncesTo": { "type": "string", "description": "Envelope sender, if not from" },
                  "subject": { "type": "string" },
                  "text": { "type": "string" },
                  "html": { "type": "string" },
                  "headers": { "type": "object", "additionalProperties": { "type": "string" } },
                  "attachments": {
                    "type": "array",
                    "items": {
                      "type": "object", "additionalProperties": false, "required": ["content"],
                      "properties": {
                        "name": { "type": "string" }, "type": { "type": "string", "examples": ["text/csv"] },
                        "content": { "type": "string", "contentEncoding": "base64" },
                        "contentId": { "type": "string", "description": "Shown in the HTML, which refers to it by cid:" }
                      }
                    }
                  },
                  "raw": { "type": "string", "contentEncoding": "base64", "description": "The whole message as MIME" },
                  "labels": { "type": "object", "additionalProperties": { "type": "string" }, "description": "Kept with the message, and no part of it" },
                  "sendAt": { "type": "string", "format": "date-time" },
                  "priority": { "enum": ["low", "normal", "high"] },
                  "requireTls": { "type": "boolean", "description": "Only over verified TLS, all the way" },
                  "test": { "type": "boolean", "description": "Checks everything, and sends nothing" }
                }
              },
              "Batch": {
                "type": "object", "additionalProperties": false, "required": ["messages"],
                "properties": {
                  "messages": { "type": "array", "minItems": 1, "maxItems": 500, "items": { "$ref": "#/components/schemas/Message" } },
                  "test": { "type": "boolean", "description": "If true, every entry is a test" }
                }
              },
              "Taken": {
                "type": "object", "required": ["id", "messageId"],
                "properties": { "id": { "type": "string" }, "messageId": { "type": "string" } }
              },
              "Results": {
                "type": "object", "required": ["messages"],
                "properties": {
                  "messages": { "type": "array", "items": { "anyOf": [{ "$ref": "#/components/schemas/Taken" }, { "$ref": "#/components/schemas/Error" }] } }
                }
              },
              "State": {
                "type": "object", "required": ["id", "accepted", "messageId", "recipients"],
                "properties": {
                  "id": { "type": "string" }, "accepted": { "type": "string", "format": "date-time" }, "messageId": { "type": "string" },
                  "recipients": {
                    "type": "array",
                    "items": {
                      "type": "object", "required": ["address", "state"],
                      "properties": {
                        "address": { "type": "string" },
                        "state": { "enum": ["waiting", "delivered", "deferred", "held", "bounced", "expired", "suppressed", "cancelled"] },
                        "changed": { "type": "string", "format": "date-time" },
                        "reply": { "type": "string", "description": "What the next server said last" }
                      }
                    }
                  },
                  "labels": { "type": "array", "items": { "type": "string" }, "description": "name=value" }
                }
              },
              "Error": {
                "type": "object", "required": ["error"],
                "properties": { "error": { "type": "string" }, "field": { "type": "string" } }
              }
            }
          }
        }
        """#
}
