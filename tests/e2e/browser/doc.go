// Package browser tests the page of `starling page` in Chromium.
package browser
