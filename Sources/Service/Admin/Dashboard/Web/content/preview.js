// Shows untrusted HTML. Three independent measures keep it from running or loading anything:
//
// - The frame's sandbox forbids scripts, forms, popups and navigating the dashboard.
// - The security policy of preview.html forbids every request, including those from CSS.
// - Only known elements and attributes are copied into the frame. This covers what no policy does: links, DNS
//   prefetching and preconnecting. The copy is never turned into text and parsed again.

import { element } from "../elements.js";

const ELEMENTS = new Set(`a abbr address article aside b bdi big blockquote body br caption center cite code col
  colgroup dd del div dl dt em figcaption figure font footer h1 h2 h3 h4 h5 h6 header hr i img ins kbd li main mark nav
  ol p pre q s section small span strike strong style sub sup table tbody td tfoot th thead tr tt u ul
  wbr`.split(/\s+/));
/** Other unknown elements are replaced by their children. */
const DROPPED = new Set(["script", "title", "iframe", "noembed", "noframes", "svg", "math", "select", "textarea"]);
const ATTRIBUTES = new Set(`align alt bgcolor border cellpadding cellspacing class color colspan dir face height hidden
  id lang media rowspan size span start style text valign width`.split(/\s+/));
const EMBEDDED_IMAGE = /^data:image\/(png|jpe?g|gif|webp|avif|bmp)[;,]/i;

/** @typedef {(contentID: string) => string | undefined} ImageSource Returns the data URL of an attached image. */

/**
 * @param {Node} source
 * @param {Element} target
 * @param {ImageSource} attachedImage
 */
function copyChildren(source, target, attachedImage) {
  // A form's fields and a document's images hide the properties that have their names.
  for (const node of Reflect.get(Node.prototype, "childNodes", source)) {
    const original = /** @type {Element} */ (node);
    if (node.nodeType === Node.TEXT_NODE) {
      target.append(node.nodeValue ?? "");
    } else if (ELEMENTS.has(original.localName)) {
      copyChildren(node, appendCopy(original, target, attachedImage), attachedImage);
    } else if (!DROPPED.has(original.localName)) {
      copyChildren(node, target, attachedImage);
    }
  }
}

/**
 * @param {Element} original
 * @param {Element} target
 * @param {ImageSource} attachedImage
 */
function appendCopy(original, target, attachedImage) {
  const copy = target.ownerDocument.createElement(original.localName);
  for (const { name, value } of original.attributes) {
    if (ATTRIBUTES.has(name)) {
      copy.setAttribute(name, value);
    } else if (name === "href") {
      copy.title = value;
    } else if (name === "src" && original.localName === "img") {
      const url = /^cid:/i.test(value) ? attachedImage(value.slice("cid:".length)) : value;
      if (url && EMBEDDED_IMAGE.test(url)) copy.setAttribute("src", url);
    }
  }
  return target.appendChild(copy);
}

/**
 * @param {string} html
 * @param {ImageSource} attachedImage
 */
export function previewFrame(html, attachedImage) {
  // The shared origin lets this module fill the frame. Never add allow-scripts: mail could then read the token.
  const frame = element("iframe", { title: "Preview", sandbox: "allow-same-origin", src: "preview.html" });
  frame.onload = () => {
    const view = frame.contentDocument?.defaultView;
    if (!view) return frame.replaceWith("The preview did not load. A proxy may forbid frames.");
    // The frame's own parser applies its policy, which allows inline styles. The parsed document is inert.
    const parsed = new view.DOMParser().parseFromString(html, "text/html");
    const { documentElement, body } = view.document;
    body.remove();
    copyChildren(parsed, documentElement, attachedImage);
  };
  return frame;
}
