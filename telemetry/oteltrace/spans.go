package oteltrace

import (
	"context"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockctl/lockctl/internal/format/namegroup"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/telemetry/internal/terms"
)

// Attributes of spans and metrics.
const (
	engineKey   = attribute.Key("lockctl.engine")
	kindKey     = attribute.Key("lockctl.kind")
	nameKey     = attribute.Key("lockctl.name")
	itemKey     = attribute.Key("lockctl.item")
	ownerKey    = attribute.Key("lockctl.owner")
	tokenKey    = attribute.Key("lockctl.token")
	tickKey     = attribute.Key("lockctl.tick")
	attemptKey  = attribute.Key("lockctl.attempt")
	groupKey    = attribute.Key("lockctl.group")
	reasonKey   = attribute.Key("lockctl.reason")
	outcomeKey  = attribute.Key("lockctl.outcome")
	degradedKey = attribute.Key("lockctl.degraded")
	opKey       = attribute.Key("lockctl.op")
	errorKey    = attribute.Key("error.type") // from the semantic conventions
)

type spans struct {
	tracer trace.Tracer
	owners terms.Owners
}

// Context keys for the spans started here. The context's current span is not enough, because other code may have
// started a child span.
type (
	holdSpanKey struct{ *spans }
	tickSpanKey struct{ *spans }
)

func (s *spans) granted(ctx context.Context, h recipes.HoldInfo) context.Context {
	attributes := s.attributes(h)
	s.startWaitSpan(ctx, h, attributes).End()
	ctx, span := s.tracer.Start(ctx, "hold "+string(namegroup.Kind(h.Kind)), attributes)
	if terms.LongLived(h.Kind) {
		ctx = trace.ContextWithSpanContext(ctx, trace.SpanContext{}) // later spans start new traces
	}
	return context.WithValue(ctx, holdSpanKey{s}, span)
}

func (s *spans) gaveUp(ctx context.Context, h recipes.HoldInfo) {
	span := s.startWaitSpan(ctx, h, s.attributes(h))
	defer span.End()
	failure := terms.Failure(h.Err)
	span.SetAttributes(errorKey.String(failure))
	if !terms.Usual(failure) {
		fail(span, h.Err)
	}
}

// startWaitSpan starts a span that is backdated to the start of the wait, because Trace.Waiting cannot return a
// context.
func (s *spans) startWaitSpan(ctx context.Context, h recipes.HoldInfo, attributes trace.SpanStartOption) trace.Span {
	_, span := s.tracer.Start(ctx, "wait "+string(namegroup.Kind(h.Kind)), attributes, trace.WithTimestamp(time.Now().Add(-h.Waited)))
	return span
}

func (s *spans) attributes(h recipes.HoldInfo) trace.SpanStartOption {
	all := make([]attribute.KeyValue, 0, 6)
	all = append(all, stringAttr(engineKey, h.Engine), stringAttr(kindKey, string(h.Kind)), stringAttr(nameKey, h.Name), stringAttr(ownerKey, s.owners.Text(h.Owner)))
	if h.Item != "" {
		all = append(all, stringAttr(itemKey, h.Item))
	}
	return trace.WithAttributes(withToken(all, h.Token)...)
}

// stringAttr returns an attribute with valid UTF-8. Exporters drop a whole batch of spans if one string is invalid.
func stringAttr(key attribute.Key, text string) attribute.KeyValue {
	return key.String(validUTF8(text))
}

func validUTF8(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

func fail(span trace.Span, err error) { span.SetStatus(codes.Error, validUTF8(err.Error())) }

// withToken adds a nonzero fencing token. As in lockctl's JSON, it is a string, because many parsers round large
// numbers.
func withToken(all []attribute.KeyValue, token uint64) []attribute.KeyValue {
	if token == 0 {
		return all
	}
	return append(all, tokenKey.String(strconv.FormatUint(token, 10)))
}

func (s *spans) released(ctx context.Context, _ recipes.HoldInfo) {
	if span, ok := ctx.Value(holdSpanKey{s}).(trace.Span); ok {
		span.End()
	}
}

func (s *spans) lost(ctx context.Context, h recipes.HoldInfo) {
	if span, ok := ctx.Value(holdSpanKey{s}).(trace.Span); ok {
		span.SetAttributes(errorKey.String(terms.Lost), reasonKey.String(terms.Reason(h.Err)))
		fail(span, h.Err)
		span.End()
	}
}

func (s *spans) tickStarted(ctx context.Context, t recipes.TickInfo) context.Context {
	options := []trace.SpanStartOption{
		trace.WithNewRoot(),
		trace.WithAttributes(withToken([]attribute.KeyValue{
			stringAttr(engineKey, t.Engine), stringAttr(kindKey, string(recipes.KindJob)), stringAttr(nameKey, t.Name), stringAttr(ownerKey, s.owners.Text(t.Owner)),
			tickKey.String(t.Tick.Format(time.RFC3339Nano)), attemptKey.Int(t.Attempt),
		}, t.Token)...),
	}
	if hold, ok := ctx.Value(holdSpanKey{s}).(trace.Span); ok && hold.SpanContext().IsValid() {
		options = append(options, trace.WithLinks(trace.Link{SpanContext: hold.SpanContext()}))
	}
	ctx, span := s.tracer.Start(ctx, "run tick", options...)
	return context.WithValue(ctx, tickSpanKey{s}, span)
}

func (s *spans) tickEnded(ctx context.Context, t recipes.TickInfo) {
	span, ok := ctx.Value(tickSpanKey{s}).(trace.Span)
	if !ok {
		return
	}
	if t.Err != nil {
		span.SetAttributes(errorKey.String(workFailed))
		fail(span, t.Err)
	}
	span.End()
}
