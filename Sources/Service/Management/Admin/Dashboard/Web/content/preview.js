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
const DROPPED = new Set(["script", "title", "iframe", "noembed", "noframes", "svg", "math", "select", "textarea",
  "x-template"]);
const ATTRIBUTES = new Set(`align alt bgcolor border cellpadding cellspacing class color colspan dir face height hidden
  id lang media rowspan size span start style text valign width`.split(/\s+/));
const EMBEDDED_IMAGE = /^data:image\/(png|jpe?g|gif|webp|avif|bmp)[;,]/i;
// More would make the browser hang.
const MAXIMUM_LENGTH = 1000000, MAXIMUM_TAGS = 10000, MAXIMUM_ELEMENTS = 20000, MAXIMUM_PARSED_DEPTH = 400;
/** Deeper elements are replaced by their children, because layout can take exponential time in the depth. */
const MAXIMUM_SHOWN_DEPTH = 80;
const TAGS_PER_STEP = 250;

/** @typedef {(contentID: string) => string | undefined} ImageSource Returns the data URL of an attached image. */

/**
 * @param {Node} source
 * @param {Element} target
 * @param {ImageSource} attachedImage
 */
function copyChildren(source, target, attachedImage, depth = 0) {
  // A form's fields and a document's images hide the properties that have their names.
  for (const node of Reflect.get(Node.prototype, "childNodes", source)) {
    const original = /** @type {Element} */ (node);
    if (node.nodeType === Node.TEXT_NODE) {
      target.append(node.nodeValue ?? "");
    } else if (ELEMENTS.has(original.localName)
      && (depth < MAXIMUM_SHOWN_DEPTH || /^(br|img|style)$/.test(original.localName))) {
      copyChildren(node, appendCopy(original, target, attachedImage), attachedImage, depth + 1);
    } else if (!DROPPED.has(original.localName)) {
      copyChildren(node, target, attachedImage, depth);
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

/** @param {Document} parsed */
function isTooComplex(parsed) {
  const elements = Document.prototype.querySelectorAll.call(parsed, "*");
  const depths = new Map();
  return elements.length > MAXIMUM_ELEMENTS || [...elements].some(node => {
    depths.set(node, (depths.get(Reflect.get(Node.prototype, "parentNode", node)) ?? 0) + 1);
    return depths.get(node) > MAXIMUM_PARSED_DEPTH;
  });
}

/**
 * Parses ever longer beginnings, because the parser reopens every unclosed tag such as `<b>` in each later paragraph.
 * A few thousand tags can thus make millions of elements (HTML Standard §13.2.4.3).
 * @param {string} html
 * @param {DOMParser} parser
 */
function parseWithinLimits(html, parser) {
  // The elements in a template could not be counted.
  const pieces = html.slice(0, MAXIMUM_LENGTH).split("<", MAXIMUM_TAGS + 1)
    .map(piece => piece.replace(/^(\/?)template/i, "$1x-template"));
  const parse = (/** @type {number} */ count) => parser.parseFromString(pieces.slice(0, count).join("<"), "text/html");
  let count = TAGS_PER_STEP, parsed = parse(count);
  for (; count < Math.min(pieces.length, MAXIMUM_TAGS); count += TAGS_PER_STEP) {
    const longer = parse(count + TAGS_PER_STEP);
    if (isTooComplex(longer)) break;
    parsed = longer;
  }
  return { parsed, isWhole: count >= pieces.length && html.length <= MAXIMUM_LENGTH };
}

/**
 * @param {string} html
 * @param {ImageSource} attachedImage
 * @param {() => void} onTruncated
 * @returns {HTMLIFrameElement}
 */
export function previewFrame(html, attachedImage, onTruncated) {
  // The shared origin lets this module fill the frame. Never add allow-scripts: mail could then read the token.
  const frame = element("iframe", { title: "Preview", sandbox: "allow-same-origin", src: "preview.html" });
  frame.onload = () => {
    const view = frame.contentDocument?.defaultView;
    if (!view) return frame.replaceWith("The preview did not load. A proxy may forbid frames.");
    // The frame's own parser applies its policy, which allows inline styles. The parsed document is inert.
    const { parsed, isWhole } = parseWithinLimits(html, new view.DOMParser());
    if (!isWhole) onTruncated();
    const { documentElement, body } = view.document;
    body.remove();
    copyChildren(parsed, documentElement, attachedImage);
  };
  return frame;
}
